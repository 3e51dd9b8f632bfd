# The canary of `clusterctl drill`: a guest that fits into a boot sector, and needs only the BIOS.
#
# About twice a second, it writes record N to sector N of its disk, and then reads all records back.
# A record consists of 64 pairs of the disk's random id and N. SeaBIOS negotiates no write cache
# with a virtio disk, so QEMU flushes each write before it completes (virtio 1.2, section 5.2.5).
#
# clusterctl reads the words at STATE through QEMU's monitor. CanaryState in canary.h explains them.

        .code16
        .set STATE, 0x1000              # an emulator is slow to write to a page that has code
        .set MAGIC, STATE
        .set BOOT, STATE + 4
        .set DISK, STATE + 8
        .set FOUND, STATE + 12
        .set WRITTEN, STATE + 16
        .set VERIFIED, STATE + 20
        .set FAULT, STATE + 24
        .set PACKET, STATE + 32         # the disk address packet of INT 13h
        .set BUFFER, 0x8000
        .set SECTORS, 32                # that the buffer holds
        .set LAST, 32000                # the disk has 16 MiB
        .set READ, 0x42
        .set WRITE, 0x43
        .set FAULT_IO, 1
        .set FAULT_RECORDS, 2
        .set FAULT_FULL, 3

        cli
        xor %ax, %ax
        mov %ax, %ds
        mov %ax, %es
        mov %ax, %ss
        mov $0x7c00, %sp
        sti
        cld
        mov $STATE, %di
        mov $48, %cx
        rep stosb
        movb $16, PACKET
        movw $BUFFER, PACKET + 4
        rdtsc
        or $1, %al
        mov %eax, BOOT
        mov %eax, DISK
        xor %ebx, %ebx
        call read
        mov BUFFER, %eax
        test %eax, %eax
        jz 1f
        mov %eax, DISK                  # the first record has the id
1:      call count
        mov %ebx, FOUND
        mov %ebx, WRITTEN
        mov %ebx, VERIFIED
        call publish

next:   mov $FAULT_FULL, %al
        cmp $LAST, %ebx
        jae fail
        mov $BUFFER, %di
        mov $64, %cx
1:      mov DISK, %eax
        stosl
        lea 1(%ebx), %eax
        stosl
        loop 1b
        mov $WRITE << 8, %ax
        mov $1, %cx
        call disk
        incl WRITTEN
        call count
        mov %ebx, VERIFIED
        mov $FAULT_RECORDS, %al
        cmp WRITTEN, %ebx
        jne fail
        mov $8, %cx                     # timer ticks of 55 ms
1:      hlt
        loop 1b
        jmp next

# Reports the fault in AL, and halts.
fail:   mov %al, FAULT
        call publish
1:      hlt
        jmp 1b

publish:
        movl $0x4c4c5244, MAGIC         # "DRLL"
        ret

# Returns in EBX how many records from the first one on are intact.
count:  xor %ebx, %ebx
1:      call read
        mov $BUFFER, %si
2:      lea 1(%ebx), %edx
        mov $64, %cx
3:      lodsl
        cmp DISK, %eax
        jne 4f
        lodsl
        cmp %edx, %eax
        jne 4f
        loop 3b
        inc %ebx
        cmp $BUFFER + 512 * SECTORS, %si
        jb 2b
        jmp 1b
4:      ret

# Fills the buffer with the sectors after sector EBX.
read:   mov $READ << 8, %ax
        mov $SECTORS, %cx
# Reads or writes, as AX selects, the CX sectors after sector EBX.
disk:   pushal
        mov %cx, PACKET + 2
        inc %ebx
        mov %ebx, PACKET + 8
        mov $PACKET, %si
        mov $0x80, %dl
        int $0x13
        popal
        mov $FAULT_IO, %al
        jc fail
        ret

        .org 510
        .word 0xaa55
        .fill 512                       # a new volume must not seem to have a first record
