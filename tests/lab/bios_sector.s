# A guest that fits into a boot sector, and needs only the BIOS; see clusterlab/bios_guest.py.
#
# Twice a second, it writes the id of its boot to the first empty sector. SeaBIOS does not negotiate
# a write cache with a virtio disk, so QEMU flushes every write before it completes.

        .code16
        .set REQUEST, 0x1000            # an emulator is slow to write to a page that has code
        .set SECTOR, REQUEST + 8
        .set BUFFER, 0x2000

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

write:  mov $0x4300, %ax
        call disk
        incw SECTOR
        mov $8, %cx                     # timer ticks of 55 ms
1:      hlt
        loop 1b
        jmp write

# Reads or writes SECTOR, as AX selects. The guest halts after an error.
disk:   mov $REQUEST, %si
        mov $0x80, %dl
        int $0x13
        jc 1f
        ret
1:      hlt
        jmp 1b

        .org 510
        .word 0xaa55
