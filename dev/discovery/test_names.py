"""Host names, with the program as the release links it."""

import re
import shutil
import subprocess
from pathlib import Path

from harness import DEADLINE, PROGRAM, Case, run


class Names(Case):
    def replace(self, path: str, text: str) -> None:
        file = self.folder / Path(path).name
        file.write_text(text)
        run("mount", "--bind", file, path)
        self.addCleanup(run, "umount", path)

    def test_the_modules_of_the_machine_resolve_names(self) -> None:
        # Only this module knows the names below `localhost`.
        self.replace("/etc/nsswitch.conf", "hosts: files myhostname\n")
        seed = self.local_node(7001)
        self.wait_for_cluster([seed, self.local_node(7002, "--join=seed.localhost:7001")])

    def test_the_image_resolves_names_without_further_files(self) -> None:
        root = self.folder / "root"
        shutil.copytree(Path(PROGRAM).parents[3], root)
        (root / "etc").mkdir()
        (root / "etc/resolv.conf").write_text("nameserver 127.0.0.53\n")
        options = ["--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file="]
        options += ["--listen-address=127.0.0.53", "--bind-interfaces", "--address=/seed.test/127.0.0.1"]
        self.start("dnsmasq", "dnsmasq", "--local=/test/", *options)
        seed = self.local_node(7001)
        flags = ["--cluster=local", "--open", "--preset=local", "--listen=tcp://127.0.0.1:7002", "--admin=off"]
        self.start("image", "chroot", root, "/usr/local/bin/rumormill", "node", *flags, "--join=seed.test:7001")
        self.wait("the node of the image has joined", lambda: seed.has_members(1))

    def test_the_program_needs_no_newer_glibc_than_the_manual_says(self) -> None:
        listed = subprocess.check_output(["readelf", "--version-info", PROGRAM], text=True, timeout=DEADLINE)
        self.assertLessEqual(max(map(int, re.findall(r"GLIBC_2\.(\d+)", listed))), 34)
