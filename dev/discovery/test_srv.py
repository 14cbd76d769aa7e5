"""The source `srv` against dnsmasq."""

import subprocess

from harness import PROGRAM, Case, run


class Srv(Case):
    def test_200_records_a_dead_server_and_search_domains(self) -> None:
        # The reply is truncated. It has the addresses of half the targets, and the system resolves the others.
        records = [f"--srv-host=_rumormill._tcp.orders.test,n{i}.orders.test,{7000 + i}" for i in range(200)]
        hosts = [f"--host-record=n{i}.orders.test,127.0.0.1" for i in range(0, 200, 2)]
        options = ["--keep-in-foreground", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--pid-file="]
        options += ["--listen-address=127.0.0.53", "--bind-interfaces", "--address=/orders.test/127.0.0.1"]
        server = self.start("dnsmasq", "dnsmasq", "--local=/test/", *options, *records, *hosts)
        resolv_conf = self.folder / "resolv.conf"
        resolv_conf.write_text("nameserver 127.0.0.54\nnameserver 127.0.0.53\nsearch other.test orders.test\n")
        run("mount", "--bind", resolv_conf, "/etc/resolv.conf")
        self.addCleanup(run, "umount", "/etc/resolv.conf")

        source = "srv://_rumormill._tcp?interval=1s&timeout=1m"
        ask = [PROGRAM, "discover", source]
        self.wait("dnsmasq answers", lambda: subprocess.run(ask, capture_output=True, check=False).returncode == 0)
        self.assertEqual(len(run(*ask).splitlines()), 200)
        nodes = [self.local_node(port, "--discover", source) for port in (7001, 7100, 7199)]
        self.wait_for_cluster(nodes)

        server.kill()
        self.wait("the failure is reported", lambda: "name server" in nodes[0].problem())
        self.assertEqual(nodes[0].status()["sources"][0]["found"], 200)
        self.assertTrue(nodes[0].status()["ready"])
        page = run(*(word for word in nodes[0].status_command if word != "--json"))
        self.assertRegex(page, r"discover .* srv://_rumormill._tcp\?interval=1s&timeout=1m: 200 found.*name server")
        failed = subprocess.run(ask, capture_output=True, text=True, check=False)
        self.assertEqual((failed.returncode, failed.stdout), (1, ""))
