# A boot sector that changes its memory faster than a migration copies it; see
# clusterlab/busy_guest.py.
#
# It keeps a counter in each of PAGES pages above 1 MiB, and increments them in turn, 32 MiB on each
# timer tick. The loop is unrolled, because nested KVM may emulate each instruction.

        .code16
        .set FIRST, 0x100000
        .set END, FIRST + PAGES * 4096
        .set BLOCK, 32                  # pages; PAGES is a multiple of it

        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %ss
        mov $0x7000, %sp
        mov $FIRST, %ebx

tick:   sti
        hlt
        cli
        lgdt table                      # the BIOS may have reset the limit of FS
        mov %cr0, %edx
        lea 1(%edx), %eax
        mov %eax, %cr0
        mov $8, %ax
        mov %ax, %fs
        mov %edx, %cr0
        mov $8192 / BLOCK, %cx
block:  .set OFFSET, 0
        .rept BLOCK
        incl %fs:OFFSET(%ebx)
        .set OFFSET, OFFSET + 4096
        .endr
        add $BLOCK * 4096, %ebx
        cmp $END, %ebx
        jb 1f
        mov $FIRST, %ebx
1:      dec %cx
        jnz block
        jmp tick

table:  .word 15
        .long table
        .word 0
        .quad 0x00cf93000000ffff

        .org 510
        .word 0xaa55
