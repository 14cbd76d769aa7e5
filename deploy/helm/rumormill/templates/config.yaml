{{- $tls := .Values.tls | default dict }}
{{- if and (or $tls.required $tls.names) (not $tls.secretName) }}
{{- fail "tls.required and tls.names need tls.secretName" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
{{ include "rumormill.metadata" . }}
data:
  node.toml: |
    listen = ["tls://{{ .Values.bind }}:7946"{{ if not $tls.required }}, "udp://{{ .Values.bind }}:7946"{{ end }}]
    {{- $source := printf "kubernetes://?service=%s" (include "rumormill.name" .) }}
    {{- /* Pods with and without a certificate reach each other only over udp. */}}
    discover = ["{{ $source }}"{{ if and $tls.secretName (not $tls.required) }}, "{{ $source }}&scheme=udp"{{ end }}]

    [node]
    cluster = {{ include "rumormill.cluster" . | toJson }}
    state_dir = "/var/lib/rumormill"

    [admission]
    secret_file = "/run/secrets/rumormill/secret"
    {{- if $tls.secretName }}

    [tls]
    ca = "/run/secrets/rumormill-tls/ca.crt"
    cert = "/run/secrets/rumormill-tls/tls.crt"
    key = "/run/secrets/rumormill-tls/tls.key"
    names = {{ $tls.names | default list | toJson }}
    required = {{ $tls.required | default false }}
    {{- end }}

    [admin]
    socket = "/tmp/rumormill/admin.sock"
    # For probes and Prometheus.
    tcp = "{{ .Values.bind }}:7947"
    read_token = "/run/secrets/rumormill/token"

    [log]
    format = "json"
