"""The source `kubernetes` against kube-apiserver. The tests of the chart use it with the endpoints of a service."""

import yaml

from api_server import SERVER, ApiServer, write


class Kubernetes(ApiServer):
    def test_pods_are_found_by_a_label(self) -> None:
        self.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}})
        # The pods without an address fill the first page.
        for index in range(100):
            self.create_pod(f"a-{index}", 1)
        for port in (7401, 7402):
            self.create_pod(f"b-{port}", port)
            self.call(f"/api/v1/namespaces/default/pods/b-{port}/status", {"status": {"podIP": "127.0.0.1"}})
        write(self.folder / "account", self.account("default"))
        source = f"kubernetes://app=own?port=gossip&interval=1s&server={SERVER}&account=account"
        nodes = [self.local_node(port, "--discover", source) for port in (7401, 7402)]
        rule = '{apiGroups: [""], resources: ["pods"], verbs: ["list"]}'
        self.wait("the missing rule is named", lambda: all(rule in node.problem() for node in nodes))
        self.assertFalse(nodes[0].status()["ready"])

        rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": "pods"}}
        self.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "pods"}})
        self.create(rbac | {"kind": "Role", "rules": [yaml.safe_load(rule)]})
        binding = {
            "roleRef": {"kind": "Role", "name": "pods"},
            "subjects": [{"kind": "ServiceAccount", "name": "pods"}],
        }
        self.create(rbac | {"kind": "RoleBinding"} | binding)
        write(self.folder / "account", self.account("pods"))
        self.wait_for_cluster(nodes)
        self.wait("the list is read", lambda: nodes[0].problem() == "")

        write(self.folder / "account", {"token": "expired"})
        self.wait("the token is refused", lambda: "(401)" in nodes[0].problem())
        self.assertEqual(nodes[0].status()["sources"][0]["found"], 2)
        write(self.folder / "account", self.account("pods"))
        self.wait("the new token is used", lambda: nodes[0].problem() == "")

    def create_pod(self, name: str, port: int) -> None:
        container = {"name": "node", "image": "none", "ports": [{"name": "gossip", "containerPort": port}]}
        metadata = {"name": name, "labels": {"app": "own"}}
        self.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}})
