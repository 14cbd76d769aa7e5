"""The Helm chart: what it renders, and its installation, upgrade and rollback against kube-apiserver.

The controllers of Kubernetes make the pods and the EndpointSlices. The test stands in for the kubelet: the unpacked
image is the root of each pod, with the volumes and the user of its spec, in a network namespace of its own.
"""

import itertools
import json
import os
import re
import secrets
import shutil
import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import yaml

from api_server import SERVER, ApiServer, Object, http, write
from harness import GATEWAY, PROGRAM, REPOSITORY, Case, Node, run

CHART = REPOSITORY / "deploy/helm/rumormill"
OBJECTS = "/api/v1/namespaces/default"
WITHOUT_IDS = [f"--set=podSecurityContext.{key}=null" for key in ("runAsUser", "runAsGroup", "fsGroup")]
WITHOUT_PAUSE = "--set=minReadySeconds=0"
COMMIT_OF_0_3 = "7804c6776f2e894556e4d3ad9aeda78854968158"
# What OpenShift gives a pod that names no ids.
ASSIGNED_IDS = {"runAsUser": 1000650000, "runAsGroup": 0, "fsGroup": 1000650000}


class Templates(Case):
    def render(self, values: Object, *flags: str, chart: Path = CHART) -> list[Object]:
        (self.folder / "values.yaml").write_text(yaml.safe_dump(values))
        text = run("helm", "template", "orders", chart, f"--values={self.folder}/values.yaml", *flags)
        return [item for item in yaml.safe_load_all(text) if item]

    def pod(self, values: Object, *flags: str) -> Object:
        return next(item for item in self.render(values, *flags) if item["kind"] == "StatefulSet")["spec"]["template"]

    def test_the_manifest_is_generated_from_a_clean_chart(self) -> None:
        options = [
            "--set=monitoring.serviceMonitor=true",
            f"--set-file=monitoring.rules={REPOSITORY}/deploy/alerts.yml",
        ]
        run("helm", "lint", "--strict", CHART, *options)
        objects = {item["kind"]: item for item in self.render({}, *options)}
        self.assertEqual(objects["PrometheusRule"]["spec"]["groups"][0]["name"], "rumormill")
        self.assertEqual(objects["ServiceMonitor"]["spec"]["selector"], objects["StatefulSet"]["spec"]["selector"])
        manifest = (REPOSITORY / "deploy/kubernetes.yaml").read_text()
        hint = "run deploy/generate-manifest.sh >deploy/kubernetes.yaml"
        self.assertEqual(manifest, run(REPOSITORY / "deploy/generate-manifest.sh"), hint)

    def test_a_changed_configuration_restarts_the_pods_and_scaling_does_not(self) -> None:
        before = self.pod({})
        for values in ({"cluster": "other"}, {"bind": "[::]"}, {"settings": {"log.level": "info"}}):
            self.assertNotEqual(self.pod(values), before, values)
        self.assertEqual(self.pod({"replicas": 5}), before)
        other = self.pod({"settings": {"node": {"cluster": "other"}}})
        self.assertNotEqual(other["metadata"]["labels"], before["metadata"]["labels"])

    def test_a_probe_keeps_the_pause_where_the_controller_does_not(self) -> None:
        for version, delay in (("1.30.0", 45), ("1.33.4-gke.100", 45), ("1.34.0-eks-1", None), ("1.35.0", None)):
            with self.subTest(version):
                objects = self.render({"minReadySeconds": 45}, f"--kube-version={version}")
                spec = next(item["spec"] for item in objects if item["kind"] == "StatefulSet")
                self.assertEqual((spec["minReadySeconds"], spec["podManagementPolicy"]), (45, "Parallel"))
                probe = spec["template"]["spec"]["containers"][0]["readinessProbe"]
                self.assertEqual(probe.get("initialDelaySeconds"), delay)

    def test_the_grace_period_follows_the_deadline_of_a_leave(self) -> None:
        cases: list[tuple[Object, int]] = [
            ({}, 35),
            ({"leave.deadline": "2s"}, 35),
            ({"leave.deadline": "90500ms"}, 101),
            ({"leave": {"deadline": "2 min 30s"}}, 160),
        ]
        for settings, seconds in cases:
            self.assertEqual(self.pod({"settings": settings})["spec"]["terminationGracePeriodSeconds"], seconds)

    def test_mutual_tls_mounts_its_secret_and_drops_udp_once_it_is_required(self) -> None:
        for required, listeners, sources in [(False, 2, 2), (True, 1, 1)]:
            values = {"tls": {"secretName": "certs", "names": ["*.a.example"], "required": required}}
            config_map = next(it for it in self.render(values) if it["kind"] == "ConfigMap")
            config = tomllib.loads(config_map["data"]["node.toml"])
            self.assertEqual((len(config["listen"]), len(config["discover"])), (listeners, sources))
            self.assertEqual((config["tls"]["names"], config["tls"]["required"]), (["*.a.example"], required))
            spec = self.pod(values)["spec"]
            volume = next(it for it in spec["volumes"] if it["name"] == "tls")
            mount = next(it for it in spec["containers"][0]["volumeMounts"] if it["name"] == "tls")
            self.assertEqual(volume["secret"]["secretName"], "certs")
            self.assertEqual(config["tls"]["key"], mount["mountPath"] + "/tls.key")

    def test_numbers_keep_their_digits(self) -> None:
        objects = {item["kind"]: item for item in self.render({"image": {"tag": 1234567}, "cluster": 20261227})}
        image = objects["StatefulSet"]["spec"]["template"]["spec"]["containers"][0]["image"]
        self.assertEqual(image, "registry.example/rumormill:1234567")
        self.assertEqual(tomllib.loads(objects["ConfigMap"]["data"]["node.toml"])["node"]["cluster"], "20261227")

    def test_a_node_takes_nested_settings(self) -> None:
        settings = {
            "log": {"level": "debug"},
            "endpoint.max_message": 4194304,
            "gossip": {"relay": False, "rumors.kept": "2m", "packet": None},
            "node": {"tags": {"build": 1234567, "role": "search"}},
            "reach": {"networks": ["10.0.0.0/8", "127.0.0.0/8"], "directories": []},
            "transports": {"tcp": {"nodelay": True}},
            "broker": {"listen": ["tcp://127.0.0.1:0"]},
            "topics": [{"name": "events"}, {"name": "jobs", "routing": "queue"}],
        }
        args = self.pod({"settings": settings})["spec"]["containers"][0]["args"]
        node = self.local_node(7401, *(arg for arg in args if arg.startswith("--set=")))
        self.wait("the node runs", node.status)
        admin = node.status_command[-1]
        members = json.loads(run(PROGRAM, "members", "--json", admin))
        self.assertEqual(members[0]["tags"], {"build": "1234567", "role": "search"})
        self.assertIn('topic="jobs"', run(PROGRAM, "status", "--metrics", admin))

    def test_helm_refuses_wrong_values(self) -> None:
        wrong: list[Object] = [
            {"replica": 5},
            {"replicas": "many"},
            {"image": {"tag": 1.1}},
            {"bind": "::"},
        ]
        for values in wrong:
            with self.subTest(values), self.assertRaisesRegex(AssertionError, "schema"):
                self.render(values)
        for key in ("logs.level", "log.levle", "log", "topics[0].nmae", "transports.tcp"):
            with self.subTest(key), self.assertRaisesRegex(AssertionError, re.escape(f"unknown key {key};")):
                self.render({"settings": {key: "debug"}})

    def test_subcharts_have_names_of_their_own(self) -> None:
        parent = self.folder / "parent"
        shutil.copytree(CHART, parent / "charts/rumormill")
        dependency = {"name": "rumormill", "version": "*"}
        chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0"}
        dependencies = [dependency | {"alias": "seeds"}, dependency | {"alias": "cache"}]
        (parent / "Chart.yaml").write_text(json.dumps(chart | {"dependencies": dependencies}))
        objects = self.render({"global": {"a": 1}}, chart=parent)
        self.assertEqual({item["metadata"]["name"] for item in objects}, {"orders-seeds", "orders-cache"})
        sets = [item["spec"] for item in objects if item["kind"] == "StatefulSet"]
        self.assertNotEqual(sets[0]["selector"], sets[1]["selector"])
        for item in (item for item in objects if item["kind"] == "ConfigMap"):
            self.assertIn(f'?service={item["metadata"]["name"]}"', item["data"]["node.toml"])


@dataclass
class Pod:
    name: str
    address: str
    node: Node
    # The words that run the program in the pod.
    enter: list[str]
    is_ready: bool | None = None


class Releases(ApiServer):
    def setUp(self) -> None:
        super().setUp()
        cluster = {"server": SERVER, "certificate-authority": str(self.folder / "certs/apiserver.crt")}
        config = {
            "clusters": [{"name": "test", "cluster": cluster}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        write(self.folder, {"kubeconfig": json.dumps(config)}, 0o600)
        self.kubeconfig = f"--kubeconfig={self.folder}/kubeconfig"
        manager = Path(str(shutil.which("kube-apiserver"))).resolve().with_name("kube-controller-manager")
        flags = ["--controllers=statefulset,endpointslice", "--leader-elect=false", "--secure-port=0"]
        self.start("controllers", manager, self.kubeconfig, *flags)
        self.secret = {"secret": run(PROGRAM, "secret").strip(), "token": secrets.token_hex(32)}
        self.pods: dict[str, Pod] = {}
        self.numbers = itertools.count(21)

    def test_a_release_is_installed_upgraded_and_rolled_back(self) -> None:
        self.helm("install", "orders", CHART, WITHOUT_PAUSE)
        self.wait_for_pods("orders")
        self.check_access()
        self.check_service()

        changes = ["--set=cluster=other,settings.log.level=info", *WITHOUT_IDS]
        self.helm("upgrade", "orders", CHART, "--reset-then-reuse-values", *changes)
        self.wait_for_pods("other")

        self.helm("rollback", "orders")
        self.wait_for_pods("orders")
        before = set(self.pods)
        self.helm("upgrade", "orders", CHART, WITHOUT_PAUSE, "--set=replicas=2")
        self.wait_for_pods("orders")
        self.assertLess(set(self.pods), before, "scaling restarts no pod")
        members = self.first().node.status()["members"]
        self.assertEqual(members["failed"], 0, "each pod has left in order")

    def test_a_release_of_the_former_chart_is_upgraded_without_a_split(self) -> None:
        archive = self.folder / "former.tgz"
        tree = f"{COMMIT_OF_0_3}:deploy/helm"
        run("git", "-C", REPOSITORY, "archive", f"--output={archive}", tree, "rumormill")
        self.helm("install", "orders", archive, "--set=replicas=2")
        self.wait_for_pods("orders")
        former = set(self.pods)
        with self.assertRaisesRegex(AssertionError, "schema"):
            self.helm("upgrade", "orders", CHART, "--reuse-values")

        # The service now lists only new pods, so the first one is alone until the former pod finds it.
        self.helm("upgrade", "orders", CHART, "--reset-then-reuse-values")
        self.run_until("a new pod runs", lambda: self.pods.keys() - former)
        self.run_until("it has a member", lambda: all(pod.node.has_members(1) for pod in self.pods.values()))
        self.assertEqual((len(self.pods), len(self.pods.keys() & former)), (2, 1), "it has met the former pod")
        self.wait_for_pods("orders")

    def check_access(self) -> None:
        admin, token = f"http://{self.first().address}:7947", self.secret["token"]
        self.assertEqual([http(admin + path)[0] for path in ("/healthz", "/readyz", "/metrics")], [200, 200, 401])
        self.assertIn("rumormill_build_info", http(admin + "/metrics", token)[1])
        self.assertEqual(http(admin + "/leave", token, {})[0], 403)
        self.assertEqual(self.first().node.status()["name"], "orders-0")

    def check_service(self) -> None:
        """Joins a node that has the listeners and the source of the guide, and broadcasts from it."""
        guide = (REPOSITORY / "docs/guide/library.md").read_text().split("## Join the pods of the Helm chart")[1]
        steps = [line.strip().split('"') for line in guide.split("```")[1].splitlines()]
        flags = [f"--{step[0].strip('.(')}={step[1]}" for step in steps if step[0] in (".listen(", ".discover(")]
        write(self.folder / "account", self.account("orders"))
        flags[-1] += f"&server={SERVER}&account=account"
        host = [*self.host(next(self.numbers)), "env", f"RUMORMILL_SECRET={self.secret['secret']}"]
        service = self.node("service", "--cluster=orders", *flags, host=host)
        self.run_until("the service has joined", lambda: service.has_members(3))

        first = self.first()
        self.start("events", *first.enter, "events", "--history=100")
        run(PROGRAM, "broadcast", service.status_command[-1], "a private payload")
        self.run_until("the pod has the broadcast", lambda: "a private payload" in self.log("events"))
        service.process.terminate()
        self.run_until("the pod logs the next event", lambda: '"event":"left"' in self.log(first.address))
        self.assertNotIn("a private payload", self.log(first.address))

    def helm(self, *args: str | Path) -> None:
        run("helm", self.kubeconfig, *args)

    def first(self) -> Pod:
        return next(pod for pod in self.pods.values() if pod.name == "orders-0")

    def wait_for_pods(self, cluster: str) -> None:
        """Waits until the set has rolled out, and its pods are one cluster."""

        def is_done() -> bool:
            found = self.get("/apis/apps/v1/namespaces/default/statefulsets/orders")
            count, status = found["spec"]["replicas"], found["status"]
            counts = [len(self.pods), status.get("updatedReplicas"), status.get("readyReplicas")]
            is_current = status.get("observedGeneration") == found["metadata"]["generation"] and counts == [count] * 3
            return is_current and all(pod.node.has_members(count - 1) for pod in self.pods.values())

        self.run_until(f"the pods are the cluster {cluster}", is_done)
        for status in (pod.node.status() for pod in self.pods.values()):
            self.assertEqual((status["cluster"], status["listen"][0]), (cluster, "tls://0.0.0.0:7946"))

    def run_until(self, what: str, condition: Callable[[], object]) -> None:
        def step() -> object:
            self.follow_pods()
            return condition()

        self.wait(what, step)

    def follow_pods(self) -> None:
        """Does one round of a kubelet's work: stops deleted pods, starts new ones, and reports their readiness."""
        wanted = {item["metadata"]["uid"]: item for item in self.get(f"{OBJECTS}/pods")["items"]}
        for uid in self.pods.keys() - wanted.keys():
            process = self.pods.pop(uid).node.process
            process.terminate()
            self.assertEqual(process.wait(60), 0)
        for uid, item in wanted.items():
            if uid not in self.pods:
                self.pods[uid] = self.start_pod(item)
            pod = self.pods[uid]
            is_ready = http(f"http://{pod.address}:7947/readyz")[0] == 200
            if is_ready != pod.is_ready:
                pod.is_ready = is_ready
                ips = {"podIP": pod.address, "podIPs": [{"ip": pod.address}]}
                now = datetime.now(UTC).isoformat(timespec="seconds")
                condition = {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now}
                status = ips | {"phase": "Running", "conditions": [condition]}
                patch = {"metadata": {"uid": uid}, "status": status}
                # The pod may have been deleted meanwhile.
                code, text = http(f"{SERVER}{OBJECTS}/pods/{pod.name}/status?", self.token, patch, self.tls)
                self.assertIn(code, (200, 404, 409, 422), text)

    def start_pod(self, item: Object) -> Pod:
        number = next(self.numbers)
        name, address, spec = item["metadata"]["name"], f"10.77.0.{number}", item["spec"]
        image, root = Path(os.environ["TEST_BUNDLE"]), self.folder / f"pod-{number}"
        run("cp", "--archive", "--link", image / "rootfs", root)
        # Each container engine provides these devices.
        (root / "dev").mkdir()
        run("cp", "--archive", "/dev/random", "/dev/urandom", root / "dev")
        process = json.loads((image / "config.json").read_text())["process"]
        self.assertIn(spec["securityContext"].get("runAsUser"), (process["user"]["uid"], None))
        container, ids = spec["containers"][0], ASSIGNED_IDS | spec["securityContext"]
        for mount in container["volumeMounts"]:
            volume = next(volume for volume in spec["volumes"] if volume["name"] == mount["name"])
            folder = root / mount["mountPath"].lstrip("/")
            if "configMap" in volume:
                write(folder, self.get(f"{OBJECTS}/configmaps/{volume['configMap']['name']}")["data"])
            elif "secret" in volume:
                write(folder, self.secret, volume["secret"]["defaultMode"], ids["fsGroup"])
            elif "projected" in volume:
                write(folder, self.account(spec["serviceAccountName"]))
            else:
                os.chown(folder, 0, ids["fsGroup"])
                folder.chmod(0o3777)
        variables = [*process["env"], f"KUBERNETES_SERVICE_HOST={GATEWAY}", "KUBERNETES_SERVICE_PORT=6443"]
        variables += [f"{variable['name']}={variable.get('value', name)}" for variable in container["env"]]
        user = [f"--userspec={ids['runAsUser']}:{ids['runAsGroup']}", f"--groups={ids['fsGroup']}"]
        enter = ["env", "-i", *variables, str(shutil.which("chroot")), *user, str(root), process["args"][0]]
        started = self.start(address, *self.host(number), *enter, *container["args"])
        return Pod(name, address, Node(started, [*enter, "status", "--json"]), enter)
