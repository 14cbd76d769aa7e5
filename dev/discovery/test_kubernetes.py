"""The source `kubernetes`, the chart and the image, against kube-apiserver.

No controller and no kubelet runs. The test writes the EndpointSlice, and starts each pod itself: the unpacked image
is its root, with the volumes and the user of the manifest, in a network namespace of its own.
"""

import json
import os
import secrets
import shutil
import ssl
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

import yaml

from harness import GATEWAY, PROGRAM, REPOSITORY, Case, Node, run

CHART = REPOSITORY / "deploy/helm/rumormill"
SERVER = f"https://{GATEWAY}:6443"
Object = dict[str, Any]


def http(url: str, token: str = "", body: Object | None = None, tls: ssl.SSLContext | None = None) -> tuple[int, str]:
    """Returns status and body; the status 0 if the server cannot be reached. A body for a status is a patch."""
    is_patch = "/status?" in url
    kind = "application/merge-patch+json" if is_patch else "application/json"
    headers = {"Content-Type": kind} | ({"Authorization": f"Bearer {token}"} if token else {})
    data = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(url, data, headers, method="PATCH" if is_patch else None)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        with opener.open(request, timeout=60) as response:
            return response.status, response.read().decode()
    except urllib.error.HTTPError as error:
        with error:
            return error.code, error.read().decode()
    except OSError as error:
        return 0, str(error)


def write(folder: Path, files: dict[str, str], mode: int = 0o644, group: int = 0) -> None:
    """Replaces each file in one step, as the kubelet does."""
    folder.mkdir(parents=True, exist_ok=True)
    for name, text in files.items():
        (folder / "new").write_text(text)
        (folder / "new").chmod(mode)
        os.chown(folder / "new", 0, group)
        (folder / "new").rename(folder / name)


class Kubernetes(Case):
    def test_the_manifest_is_generated_from_a_clean_chart(self) -> None:
        options = [
            "--set=monitoring.serviceMonitor=true",
            f"--set-file=monitoring.rules={REPOSITORY}/deploy/alerts.yml",
        ]
        run("helm", "lint", "--strict", CHART, *options)
        objects = {item["kind"]: item for item in yaml.safe_load_all(run("helm", "template", "a", CHART, *options))}
        self.assertEqual(objects["PrometheusRule"]["spec"]["groups"][0]["name"], "rumormill")
        self.assertEqual(objects["ServiceMonitor"]["spec"]["selector"], objects["StatefulSet"]["spec"]["selector"])
        manifest = (REPOSITORY / "deploy/kubernetes.yaml").read_text()
        hint = "run deploy/generate-manifest.sh >deploy/kubernetes.yaml"
        self.assertEqual(manifest, run(REPOSITORY / "deploy/generate-manifest.sh"), hint)

    def test_clusters_form_from_the_lists_of_the_api_server(self) -> None:
        self.start_server()
        self.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}})
        with self.subTest("the chart"):
            self.check_chart()
        with self.subTest("pods by a label"):
            self.check_pods()

    def check_chart(self) -> None:
        objects = {item["kind"]: item for item in yaml.safe_load_all(run("helm", "template", "orders", CHART))}
        for item in objects.values():
            self.create(item)
        numbers = range(21, 21 + objects["StatefulSet"]["spec"]["replicas"])
        for index, part in enumerate([numbers[:1], numbers[1:]]):
            metadata = {"name": f"orders-{index}", "labels": {"kubernetes.io/service-name": "orders"}}
            endpoints = [{"addresses": [f"10.77.0.{number}"], "conditions": {"ready": False}} for number in part]
            kind = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4"}
            self.create(kind | {"metadata": metadata, "endpoints": endpoints})
        secret = {"secret": run(PROGRAM, "secret").strip(), "token": secrets.token_hex(32)}
        nodes = [self.start_pod(number, objects, secret) for number in numbers]
        self.wait_for_cluster(nodes)

        admin = "http://10.77.0.21:7947"
        self.assertEqual([http(admin + path)[0] for path in ("/healthz", "/readyz", "/metrics")], [200, 200, 401])
        self.assertIn("rumormill_build_info", http(admin + "/metrics", secret["token"])[1])
        self.assertEqual(http(admin + "/leave", secret["token"], {})[0], 403)
        self.assertEqual(nodes[0].status()["name"], "orders-21")
        nodes[2].process.terminate()
        self.assertEqual(nodes[2].process.wait(60), 0)
        self.wait("the pod has left", lambda: nodes[0].status()["members"].get("left") == 1)

    def start_pod(self, number: int, objects: dict[str, Object], secret: dict[str, str]) -> Node:
        image, root = Path(os.environ["TEST_BUNDLE"]), self.folder / f"pod-{number}"
        run("cp", "--archive", image / "rootfs", root)
        # Each container engine provides these devices.
        (root / "dev").mkdir()
        run("cp", "--archive", "/dev/random", "/dev/urandom", root / "dev")
        pod = objects["StatefulSet"]["spec"]["template"]["spec"]
        container, security = pod["containers"][0], pod["securityContext"]
        for mount in container["volumeMounts"]:
            volume = next(volume for volume in pod["volumes"] if volume["name"] == mount["name"])
            folder = root / mount["mountPath"].lstrip("/")
            if "configMap" in volume:
                write(folder, objects["ConfigMap"]["data"])
            elif "secret" in volume:
                write(folder, secret, volume["secret"]["defaultMode"], security["fsGroup"])
            else:
                os.chown(folder, 0, security["fsGroup"])
                folder.chmod(0o3777)
        write(root / "var/run/secrets/kubernetes.io/serviceaccount", self.account(pod["serviceAccountName"]))
        process = json.loads((image / "config.json").read_text())["process"]
        self.assertEqual(process["user"]["uid"], security["runAsUser"])
        variables = [*process["env"], f"KUBERNETES_SERVICE_HOST={GATEWAY}", "KUBERNETES_SERVICE_PORT=6443"]
        variables += [f"{variable['name']}=orders-{number}" for variable in container["env"]]
        user = f"--userspec={security['runAsUser']}:{security['runAsGroup']}"
        enter = ["env", "-i", *variables, str(shutil.which("chroot")), user, str(root), process["args"][0]]
        started = self.start(root.name, *self.host(number), *enter, *container["args"])
        return Node(started, [*enter, "status", "--json"])

    def check_pods(self) -> None:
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

    def start_server(self) -> None:
        self.token = secrets.token_hex(16)
        (self.folder / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        run("openssl", "genrsa", "-out", self.folder / "accounts.key", "2048")
        self.start("etcd", "etcd", "--data-dir=etcd", "--unsafe-no-fsync")
        flags = f"""
            --etcd-servers=http://127.0.0.1:2379 --bind-address={GATEWAY} --advertise-address={GATEWAY} --cert-dir=certs
            --endpoint-reconciler-type=none --service-cluster-ip-range=10.96.0.0/24 --authorization-mode=RBAC
            --token-auth-file=tokens.csv --service-account-issuer=https://kubernetes.default.svc
            --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key"""
        self.start("kube-apiserver", "kube-apiserver", *flags.split())
        self.wait("the server has its certificate", (self.folder / "certs/apiserver.key").exists)
        self.authority = (self.folder / "certs/apiserver.crt").read_text()
        self.tls = ssl.create_default_context(cadata=self.authority)
        paths = ("/readyz", "/api/v1/namespaces/default")
        self.wait("it is ready", lambda: all(http(SERVER + it, self.token, tls=self.tls)[0] == 200 for it in paths))

    def call(self, path: str, body: Object) -> Object:
        status, text = http(f"{SERVER}{path}?fieldValidation=Strict", self.token, body, self.tls)
        self.assertIn(status, (200, 201), text)
        return json.loads(text)

    def create(self, item: Object) -> None:
        api = "/api/v1" if item["apiVersion"] == "v1" else f"/apis/{item['apiVersion']}"
        resource = (item["kind"].lower() + "s").replace("policys", "policies")
        self.call(f"{api}/namespaces/default/{resource}", item)

    def create_pod(self, name: str, port: int) -> None:
        container = {"name": "node", "image": "none", "ports": [{"name": "gossip", "containerPort": port}]}
        metadata = {"name": name, "labels": {"app": "own"}}
        self.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": {"containers": [container]}})

    def account(self, name: str) -> dict[str, str]:
        """Returns the files of a service account, with a new token."""
        token = self.call(f"/api/v1/namespaces/default/serviceaccounts/{name}/token", {"spec": {}})["status"]["token"]
        return {"token": token, "ca.crt": self.authority, "namespace": "default"}
