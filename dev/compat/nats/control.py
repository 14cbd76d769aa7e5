"""Requests of a Python program to `compare.py`, which owns the servers."""


def start(setup: str) -> int:
    """Has a server started in place of the current one, and returns its port."""
    return int(request(f"start {setup}"))


def request(command: str) -> str:
    print(f"!{command}", flush=True)
    return input()
