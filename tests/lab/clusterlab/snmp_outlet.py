"""A variation module of snmpsim for the outlets of snmp_pdu.py. snmpsim executes this file.

The value of a record is a file. A GET returns the number in it, or "no such instance" if it is
missing. A SET is appended to the file of the same name with ".commands".
"""

import os


def init(**_context):
    pass


def shutdown(**_context):
    pass


def variate(oid, tag, value, **context):
    path = str(value)
    if not (context["nextFlag"] or context["exactMatch"]) or not os.path.exists(path):
        return context["origOid"], tag, context["errorStatus"]
    if context["setFlag"]:
        with open(path + ".commands", "a", encoding="ascii") as commands:
            commands.write(f"{int(context['origValue'])}\n")
        return oid, tag, context["origValue"]
    with open(path, encoding="ascii") as state:
        return oid, tag, int(state.read())
