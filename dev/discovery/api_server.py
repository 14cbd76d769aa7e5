"""kube-apiserver with its etcd, for the length of a test."""

import json
import os
import secrets
import ssl
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

from harness import GATEWAY, Case, run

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


class ApiServer(Case):
    """A test with a server whose administrator has `self.token`."""

    def setUp(self) -> None:
        super().setUp()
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

    def get(self, path: str) -> Object:
        status, text = http(SERVER + path, self.token, tls=self.tls)
        self.assertEqual(status, 200, text)
        return json.loads(text)

    def account(self, name: str) -> dict[str, str]:
        """Returns the files of a service account, with a new token."""
        token = self.call(f"/api/v1/namespaces/default/serviceaccounts/{name}/token", {"spec": {}})["status"]["token"]
        return {"token": token, "ca.crt": self.authority, "namespace": "default"}
