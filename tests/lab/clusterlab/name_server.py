"""A name server for the lab. It answers queries for IPv4 addresses from a JSON file of names and
addresses, which it reads again for each query. If the file contains `null`, the server hangs.

    name_server.py ADDRESS FILE
"""

import json
import socket
import struct
import sys

HEADER = 12
TYPE_A = 1


def reply_to(query, records):
    labels, position = [], HEADER
    while length := query[position]:
        labels.append(query[position + 1:position + 1 + length].decode())
        position += 1 + length
    kind, = struct.unpack_from("!H", query, position + 1)
    address = records.get(".".join(labels))
    answer = b""
    if address and kind == TYPE_A:
        answer = struct.pack("!HHHIH", 0xC000 | HEADER, TYPE_A, 1, 0, 4) + socket.inet_aton(address)
    flags = 0x8180 if address else 0x8183  # the second is NXDOMAIN
    return (query[:2] + struct.pack("!5H", flags, 1, bool(answer), 0, 0)
            + query[HEADER:position + 5] + answer)


def main(address, path):
    server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    server.bind((address, 53))
    while True:
        query, client = server.recvfrom(512)
        with open(path, encoding="utf-8") as file:
            records = json.load(file)
        if records is not None:
            server.sendto(reply_to(query, records), client)


if __name__ == "__main__":
    main(*sys.argv[1:])
