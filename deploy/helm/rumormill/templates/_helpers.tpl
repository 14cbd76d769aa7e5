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
The service lists only the pods that can join each other. Otherwise the first pod with another cluster would
never be ready, and the upgrade would stop there.
*/}}
{{- define "rumormill.podLabels" -}}
{{- $override := include "rumormill.arguments" . | regexFind `--set=node\.cluster=.*` }}
{{- $cluster := $override | default (include "rumormill.cluster" .) | sha256sum | trunc 12 }}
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

{{/* leave.deadline in whole seconds, and at least its default for a node with shards. */}}
{{- define "rumormill.leaveSeconds" -}}
{{- $deadline := include "rumormill.arguments" . | regexFind `--set=leave\.deadline=.*` | lower }}
{{- $factors := dict "d" 86400000 "h" 3600000 "m" 60000 "s" 1000 }}
{{- $millis := 0 }}
{{- range regexFindAll `[0-9]+ *[a-z]+` $deadline -1 }}
{{- $unit := regexFind `[a-z]+` . }}
{{- $factor := eq $unit "ms" | ternary 1 (get $factors (substr 0 1 $unit)) }}
{{- $millis = add $millis (mul (regexFind `[0-9]+` . | atoi) $factor) }}
{{- end }}
{{- max 25 (div (add $millis 999) 1000) }}
{{- end }}

{{/* The arguments for all settings. */}}
{{- define "rumormill.arguments" -}}
{{- include "rumormill.settings" (dict "key" "" "value" .Values.settings "known" (.Files.Lines "keys.txt")) }}
{{- end }}

{{/* The arguments for a `value` of the settings at a `key`. Tables, and lists of them, give one for each key. */}}
{{- define "rumormill.settings" -}}
{{- if kindIs "map" .value }}
{{- range $name, $value := .value }}
{{- include "rumormill.settings" (dict "key" (printf "%s.%s" $.key $name | trimPrefix ".") "value" $value "known" $.known) }}
{{- end }}
{{- else if and (kindIs "slice" .value) (kindIs "map" (first .value)) }}
{{- range $index, $value := .value }}
{{- include "rumormill.settings" (dict "key" (printf "%s[%d]" $.key $index) "value" $value "known" $.known) }}
{{- end }}
{{- else if not (kindIs "invalid" .value) }}
{{- include "rumormill.checkKey" . }}
- {{ printf "--set=%s=%s" .key (include "rumormill.text" .value) | toJson }}
{{- end }}
{{- end }}

{{/* Fails for a `key` that would keep a node from starting. Tags and the options of transports have any names. */}}
{{- define "rumormill.checkKey" -}}
{{- $key := regexReplaceAll `^topics(\[[0-9]+\]|\.[0-9]+)\.` .key "topics[N]." }}
{{- if not (or (has $key .known) (regexMatch `^(topics$|node\.tags\.|transports\.[^.]+\.)` $key)) }}
{{- fail (printf "settings has the unknown key %s; `rumormill config reference` lists the keys" .key) }}
{{- end }}
{{- end }}
