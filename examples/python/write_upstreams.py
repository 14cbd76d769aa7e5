"""Writes the servers of an nginx upstream from a list of members, and runs the command that reloads nginx.

    rumormill watch --tag role=web -- python3 write_upstreams.py /etc/nginx/web.servers nginx -s reload

Each member has the port of its web server in the tag `port`. nginx has `upstream web { include web.servers; }`.
"""

import json
import re
import subprocess
import sys
from pathlib import Path


def main() -> None:
    lines = []
    for member in json.load(sys.stdin):
        port = member["tags"].get("port", "")
        # A member chooses its own tags, so none may reach the configuration unchecked.
        if member["host"] and re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65536:
            lines.append(f"server {member['host']}:{port};\n")
        else:
            print(f"{member['node']} is left out, since it has no host or no valid tag `port`", file=sys.stderr)
    path = Path(sys.argv[1])
    temporary = path.with_name(f"{path.name}.tmp")
    # nginx refuses an upstream without servers.
    temporary.write_text("".join(lines) or "server 127.0.0.1:1 down;\n")
    temporary.replace(path)
    sys.exit(subprocess.run(sys.argv[2:], check=False).returncode)


if __name__ == "__main__":
    main()
