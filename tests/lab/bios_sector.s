# A guest that fits into a boot sector, and needs only the BIOS; see clusterlab/bios_guest.py.
#
# Twice a second, it writes the id of its boot to the first empty sector. SeaBIOS does not negotiate
# a write cache with a virtio disk, so QEMU flushes every write before it completes.
#
# With the symbol PAGES, it also keeps a counter in that many pages above 1 MiB, and increments
# DIRTY of them on each timer tick. The second word of a record counts the wrong values that it has
# found there, as after a migration that has lost a page.

        .code16
        .set REQUEST, 0x1000            # an emulator is slow to write to a page that has code
        .set SECTOR, REQUEST + 8
        .set BUFFER, 0x2000
        .set LAP, 0x3000                # the counter of the pages from CURSOR on
        .set CURSOR, LAP + 4            # the pages before this address have LAP + 1

        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %ss
        mov $0x7000, %sp
        sti
        movl $0x10010, REQUEST          # the size of the request, and one sector
        movl $BUFFER, REQUEST + 4
        movl $0, SECTOR
        movl $0, SECTOR + 4

search: incw SECTOR
        mov $0x4200, %ax
        call disk
        cmpl $0, BUFFER
        jne search
        rdtsc
        or $1, %al
        mov %eax, BUFFER
.ifdef PAGES
        call fill
.endif

write:  mov $0x4300, %ax
        call disk
        incw SECTOR
        mov $8, %cx                     # timer ticks of 55 ms
1:      hlt
.ifdef PAGES
        call change
.endif
        loop 1b
.ifdef PAGES
        call verify
.endif
        jmp write

# Reads or writes SECTOR, as AX selects. The guest halts after an error.
disk:   mov $REQUEST, %si
        mov $0x80, %dl
        int $0x13
        jc 1f
        ret
1:      hlt
        jmp 1b

.ifdef PAGES
        .set FIRST, 0x100000
        .set END, FIRST + PAGES * 4096

fill:   call flat
        movl $0, BUFFER + 4
        movl $1, LAP
        mov $FIRST, %ebx
        mov %ebx, CURSOR
1:      movl $1, %fs:(%ebx)
        add $4096, %ebx
        cmp $END, %ebx
        jb 1b
        ret

change: call flat
        mov CURSOR, %ebx
        mov $DIRTY, %edx
1:      incl %fs:(%ebx)
        add $4096, %ebx
        cmp $END, %ebx
        jb 2f
        mov $FIRST, %ebx
        incl LAP
2:      dec %edx
        jnz 1b
        mov %ebx, CURSOR
        ret

verify: mov $FIRST, %ebx
1:      mov LAP, %eax
        cmp CURSOR, %ebx
        adc $0, %eax
        cmp %fs:(%ebx), %eax
        je 2f
        incl BUFFER + 4
2:      add $4096, %ebx
        cmp $END, %ebx
        jb 1b
        ret

# Gives FS a limit of 4 GiB, which it keeps in real mode until the BIOS next changes the mode.
flat:   cli
        lgdt table
        mov %cr0, %eax
        inc %ax
        mov %eax, %cr0
        mov $8, %bx
        mov %bx, %fs
        dec %ax
        mov %eax, %cr0
        sti
        ret

table:  .word 15                        # the unused first descriptor has the table's address
        .long table
        .word 0
        .quad 0x00cf93000000ffff
.endif

        .org 510
        .word 0xaa55
