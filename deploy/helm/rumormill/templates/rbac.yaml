apiVersion: v1
kind: ServiceAccount
{{ include "rumormill.metadata" . }}
---
# All that discovery needs. A list of pods would show their environment, too.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
{{ include "rumormill.metadata" . }}
rules:
  - { apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
{{ include "rumormill.metadata" . }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "rumormill.name" $ | quote }} }
subjects:
  - { kind: ServiceAccount, name: {{ include "rumormill.name" $ | quote }} }
