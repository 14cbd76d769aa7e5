"""A peer of an endpoint after docs/reference/wire.md: a second implementation, to test the first and the page.

It dials and listens over tcp and udp, agrees on session keys, and exchanges encrypted frames. Begin at handshake.py.

It is for tests only. Its cryptography does not take constant time, it admits each node, and its keys never expire.
It has no sealed frames, no pieces and no refusal messages, and it retransmits only the messages of a handshake.
"""
