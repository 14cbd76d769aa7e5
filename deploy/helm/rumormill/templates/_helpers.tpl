{{/* The name of all objects. A subchart adds its own name, or its alias, to that of the release. */}}
{{- define "rumormill.name" -}}
{{- $name := .Chart.IsRoot | ternary .Release.Name (printf "%s-%s" .Release.Name (lower .Chart.Name)) }}
{{- /* Kubernetes appends 11 characters to the name of a StatefulSet, in a label of 63. */}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" }}
{{- end }}

{{/* A value as text. Helm reads numbers as floats, and would print 1234567 as 1.234567e+06. */}}
{{- define "rumormill.text" -}}
{{ if kindIs "string" . }}{{ . }}{{ else if not (kindIs "invalid" .) }}{{ toJson . }}{{ end }}
{{- end }}

{{- define "rumormill.labels" -}}
{ app.kubernetes.io/name: rumormill, app.kubernetes.io/instance: {{ include "rumormill.name" . | quote }} }
{{- end }}

{{/*
The service lists only the pods that can join each other. Otherwise the first pod with another cluster or
transport would never be ready, and the upgrade would stop there.
*/}}
{{- define "rumormill.podLabels" -}}
{{- $cluster := printf "%s %s" (include "rumormill.transport" .) (include "rumormill.cluster" .) | sha256sum | trunc 12 }}
{{- set (include "rumormill.labels" . | fromYaml) "rumormill/cluster" $cluster | toJson }}
{{- end }}

{{- define "rumormill.metadata" -}}
metadata:
  name: {{ include "rumormill.name" . | quote }}
  labels: {{ include "rumormill.labels" . }}
{{- end }}

{{- define "rumormill.secretName" -}}
{{ .Values.secretName | default (include "rumormill.name" .) }}
{{- end }}

{{- define "rumormill.cluster" -}}
{{ include "rumormill.text" .Values.cluster | default (include "rumormill.name" .) }}
{{- end }}

{{/* An installed release keeps its transport, which the services that join it rely on. */}}
{{- define "rumormill.transport" -}}
{{- $installed := lookup "v1" "ConfigMap" .Release.Namespace (include "rumormill.name" .) | dig "data" "node.toml" "" }}
{{- .Values.transport | default (contains "listen = [\"tls://" $installed | ternary "tls" "tcp") }}
{{- end }}

{{/* The arguments for a `value` of the settings at a `key`. Tables, and lists of them, give one for each key. */}}
{{- define "rumormill.settings" -}}
{{- $key := .key }}
{{- if kindIs "map" .value }}
{{- range $name, $value := .value }}
{{- include "rumormill.settings" (dict "key" (printf "%s.%s" $key $name | trimPrefix ".") "value" $value) }}
{{- end }}
{{- else if and (kindIs "slice" .value) (kindIs "map" (first .value)) }}
{{- range $index, $value := .value }}
{{- include "rumormill.settings" (dict "key" (printf "%s[%d]" $key $index) "value" $value) }}
{{- end }}
{{- else if not (kindIs "invalid" .value) }}
- {{ printf "--set=%s=%s" $key (include "rumormill.text" .value) | toJson }}
{{- end }}
{{- end }}
