{{- define "copycat.selector" -}}
app.kubernetes.io/name: copycat
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "copycat.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "copycat.selector" . | nindent 2 }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version | replace "+" "_" }}
{{- end }}

{{/* The domain of the pods' names. */}}
{{- define "copycat.domain" -}}
{{ .Release.Name }}-peers.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The names under which requests reach a pod, in each form that a search path completes. */}}
{{- define "copycat.hosts" -}}
{{- $hosts := .Values.allowHosts | default list }}
{{- range list .Release.Name (printf "$(POD_NAME).%s-peers" .Release.Name) }}
{{- $name := printf "%s.%s" . $.Release.Namespace }}
{{- $full := printf "%s.svc.%s" $name $.Values.clusterDomain }}
{{- $hosts = concat $hosts (list . $name (printf "%s.svc" $name) $full) }}
{{- end }}
{{- join "," $hosts }}
{{- end }}

{{- define "copycat.ports" -}}
- { name: api, port: 8700, targetPort: api }
- { name: peer, port: 9700, targetPort: peer }
{{- if .Values.etcd.enabled }}
- { name: etcd, port: 2379, targetPort: etcd }
{{- end }}
{{- end }}

{{/* The rules that concern several values. */}}
{{- define "copycat.validate" -}}
{{- if and .Values.zones (ne (len .Values.zones) (int .Values.replicas)) }}
{{- fail "zones needs one entry for each replica" }}
{{- end }}
{{- if not (regexMatch "^[a-z][-a-z0-9]{0,51}$" .Release.Name) }}
{{- fail "the release name must begin with a letter, and have no dot and at most 52 characters" }}
{{- end }}
{{- if not (or .Values.insecure (and .Values.tls.secretName .Values.auth.secretName)) }}
{{- fail "set tls.secretName and auth.secretName, or insecure=true" }}
{{- end }}
{{- $credentials := or .Values.backup.secretName .Values.serviceAccountName .Values.extraEnv }}
{{- range list .Values.backup.to .Values.backup.restoreFrom }}
{{- if and (hasPrefix "/" .) (not $.Values.backup.claimName) }}
{{- fail "backups in a directory need backup.claimName" }}
{{- end }}
{{- if and (hasPrefix "s3:" .) (not $credentials) }}
{{- fail "backups in S3 need credentials: set backup.secretName or serviceAccountName" }}
{{- end }}
{{- end }}
{{- end }}
