# A guest that fits into a boot sector; see clusterlab/sector_guest.py.
#
# It writes record N to sector N, and then prints the record on the first serial port. It does not
# negotiate a write cache with its virtio disk, so QEMU flushes every write before it completes.

        .code16
        .set ACKS, 0x3f8
        .set PULSES, 0x2f8
        .set QUEUE, 0x1000              # it has 256 entries
        .set AVAILABLE, 0x2000
        .set USED, 0x3000
        .set SCRATCH, 0x8000
        .set COPY, 0x2000
        .set FIRST_BIT, 0x2000          # the records stay within the first 8 MiB

        cli
        cld
        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %es
        mov %ax, %ss
        mov $0x7000, %sp
        # The code runs in a copy, because an emulator is slow to write to a page that has code.
        mov $0x7c00, %si
        mov $0x7c00 + COPY, %di
        mov $512, %cx
        rep movsb
        ljmp $COPY / 16, $start

start:  rdtsc
        mov $boot_end, %di
        call format
        mov $'@', %al
        mov $PULSES, %dx
        call put
        movl $tick + COPY, 0x1c * 4
        sti

        # A binary search leaves the number of the last record in `sector`.
        mov $FIRST_BIT, %bp
search: xor %bp, sector
        mov $0x42, %ah
        mov $request, %si
        mov $0x80, %dl
        int $0x13
        jc fail
        cmpb $0, SCRATCH
        jne 1f
        xor %bp, sector
1:      shr %bp
        jnz search

        # The BIOS can block interrupts while it waits, so the writes use the legacy interface of
        # virtio. Find the disk on the first PCI bus, and its I/O ports.
        mov $0xb102, %ax
        mov $0x1af4, %dx
        mov $0x1001, %cx
        xor %si, %si
        int $0x1a
        jc fail
        mov $0xb109, %ax
        mov $0x10, %di
        int $0x1a
        dec %cx
        mov %cx, %bp
        mov $descriptors, %si
        mov $QUEUE, %di
        mov $48, %cx
        rep movsb
        incw AVAILABLE                  # no interrupts
        xor %eax, %eax
        lea 18(%bp), %dx
        out %al, %dx                    # reset
        lea 4(%bp), %dx
        out %eax, %dx                   # no features
        inc %ax
        mov %eax, request               # the type of a write
        lea 8(%bp), %dx
        out %eax, %dx                   # the page of the queue
        mov $7, %al
        lea 18(%bp), %dx
        out %al, %dx                    # the driver is ready

write:  incw sector
        mov sector, %eax
        mov $number_end, %di
        call format
        incw AVAILABLE + 2
        lea 16(%bp), %dx
        out %ax, %dx                    # notify queue 0
1:      hlt
        mov USED + 2, %ax
        cmp AVAILABLE + 2, %ax
        jne 1b
        cmpb $0, SCRATCH
        jne fail
        mov $record, %si
        mov $ACKS, %dx
1:      lodsb
        call put
        cmp $'\n', %al
        jne 1b
        mov $8, %cx                     # timer ticks of 55 ms
1:      hlt
        loop 1b
        jmp write

fail:   mov $'!', %al
        mov $ACKS, %dx
        call put
1:      hlt
        jmp 1b

# Stores EAX as decimal digits that end before DI, and leaves it zero.
format: mov $10, %ecx
1:      xor %edx, %edx
        div %ecx
        add $'0', %dl
        dec %di
        mov %dl, (%di)
        test %eax, %eax
        jnz 1b
        ret

# Sends AL to the serial port DX.
put:    pusha
        add $5, %dx
1:      in %dx, %al
        test $0x20, %al
        jz 1b
        popa
        out %al, %dx
        ret

# The timer interrupt sends the next letter on every second tick, also while a write is held.
tick:   pusha
        push %ds
        push $0
        pop %ds
        notb odd
        cmpb $0, odd
        je 2f
        mov letter, %al
        inc %al
        cmp $'Z', %al
        jbe 1f
        mov $'A', %al
1:      mov %al, letter
        mov $PULSES, %dx
        call put
2:      pop %ds
        popa
        iret

odd:    .byte 0
letter: .byte '@'
descriptors:                            # address, length, flags and successor
        .word request, 0, 0, 0, 16, 0, 1, 1
        .word record, 0, 0, 0, 512, 0, 1, 2
        .word SCRATCH, 0, 0, 0, 1, 0, 2, 0
request:                                # both the BIOS and virtio have the sector at offset 8
        .word 16, 1, SCRATCH, 0
sector: .quad 0
record: .ascii "ack vda 00000"
number_end:
        .ascii " 00000000-0000-0000-0000-000000000000"
boot_end:
        .ascii "\n"

        .org 510
        .word 0xaa55
