"""A cluster whose nodes are killed, and start again without their seed."""

from harness import Case, Node


class Remembered(Case):
    def member(self, port: int) -> Node:
        return self.local_node(port, "--join=tcp://127.0.0.1:7300", f"--state-dir={port}")

    def test_a_cluster_restarts_without_its_seed(self) -> None:
        ports = range(7301, 7305)
        nodes = [self.local_node(7300), *map(self.member, ports)]
        self.wait_for_cluster(nodes)
        files = [self.folder / str(port) / "members" for port in ports]
        self.wait("all is written", lambda: all(f.exists() and f.read_text().count("tcp://") == 4 for f in files))
        for node in nodes:
            node.process.kill()
            node.process.wait()
        seconds = self.wait_for_cluster([self.member(port) for port in ports])
        print(f"one cluster after {seconds:.1f} s")
