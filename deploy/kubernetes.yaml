# A cluster of three nodes: see README.md beside this file. Change the image first.
# Generated from the Helm chart: deploy/generate-manifest.sh >deploy/kubernetes.yaml
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
spec:
  podSelector:
    matchLabels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
      ports:
        - { port: 7946, protocol: TCP }
        - { port: 7946, protocol: UDP }
    # All but the probes need the token here.
    - ports:
        - { port: 7947, protocol: TCP }

---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
data:
  node.toml: |
    listen = ["tls://0.0.0.0:7946", "udp://0.0.0.0:7946"]
    discover = ["kubernetes://?service=rumormill"]

    [node]
    cluster = "rumormill"
    state_dir = "/var/lib/rumormill"

    [admission]
    secret_file = "/run/secrets/rumormill/secret"

    [admin]
    socket = "/tmp/rumormill/admin.sock"
    # For probes and Prometheus.
    tcp = "0.0.0.0:7947"
    read_token = "/run/secrets/rumormill/token"

    [log]
    format = "json"

---
# All that discovery needs. A list of pods would show their environment, too.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
rules:
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: "rumormill" }
subjects:
  - { kind: ServiceAccount, name: "rumormill" }

---
apiVersion: v1
kind: Service
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
spec:
  clusterIP: None
  # A node becomes ready by joining, so it has to be found before.
  publishNotReadyAddresses: true
  selector: {"app.kubernetes.io/instance":"rumormill","app.kubernetes.io/name":"rumormill","rumormill/cluster":"bceb985fbafa"}
  ports:
    # By this name, a node that discovers the pods knows their transport.
    - { name: tls, port: 7946, protocol: TCP }
    - { name: udp, port: 7946, protocol: UDP }
    - { name: admin, port: 7947, protocol: TCP }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: "rumormill"
  labels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
spec:
  serviceName: "rumormill"
  replicas: 3
  minReadySeconds: 20
  # Nodes look for each other, in no order.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
  template:
    metadata:
      labels: {"app.kubernetes.io/instance":"rumormill","app.kubernetes.io/name":"rumormill","rumormill/cluster":"bceb985fbafa"}
      annotations:
        # The keys in that file change only with a restart.
        checksum/config: "e454cb66d017b0ebb283d5869241133c20de4aed8d2715640c09bc9c6d75e81c"
    spec:
      serviceAccountName: "rumormill"
      enableServiceLinks: false
      # The time to drain, and more than leave.deadline.
      terminationGracePeriodSeconds: 35
      securityContext:
        fsGroup: 65532
        fsGroupChangePolicy: "OnRootMismatch"
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile: {"type":"RuntimeDefault"}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: "rumormill" }
      containers:
        - name: node
          image: registry.example/rumormill:0.15.0
          args:
            - node
            - --config=/etc/rumormill/node.toml
            - --json
            - --no-messages
          env:
            - name: RUMORMILL__NODE__NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            # For commands in the pod, whatever its user.
            - name: RUMORMILL_ADMIN
              value: /tmp/rumormill/admin.sock
          ports:
            - { name: tls, containerPort: 7946, protocol: TCP }
            - { name: udp, containerPort: 7946, protocol: UDP }
            - { name: admin, containerPort: 7947, protocol: TCP }
          livenessProbe:
            httpGet: { path: /healthz, port: admin }
            periodSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: admin }
            periodSeconds: 5
            # Before Kubernetes 1.34, an update of a parallel set goes on as soon as a pod is ready, whatever
            # minReadySeconds says. This delay keeps the pause. Nodes find the pod meanwhile.
            initialDelaySeconds: 20
          # SIGTERM follows, on which the node sends its queued messages and leaves.
          lifecycle:
            preStop:
              sleep: { seconds: 5 }
          resources: {"limits":{"memory":"512Mi"},"requests":{"cpu":"50m","memory":"64Mi"}}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          # Whole directories, since a single file (subPath) would not follow changes.
          volumeMounts:
            - { name: config, mountPath: /etc/rumormill, readOnly: true }
            - { name: secret, mountPath: /run/secrets/rumormill, readOnly: true }
            - { name: state, mountPath: /var/lib/rumormill }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: config
          configMap: { name: "rumormill" }
        - name: secret
          secret: { secretName: "rumormill", defaultMode: 0440 }
        # A restarted container keeps its key. A new pod is a new node with the same name.
        - name: state
          emptyDir: { medium: Memory, sizeLimit: 16Mi }
        - name: tmp
          emptyDir: { medium: Memory, sizeLimit: 1Mi }
