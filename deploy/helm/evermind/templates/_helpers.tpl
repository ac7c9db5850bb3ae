{{/* The prefix of every object's name. 40 characters leave room for the suffixes of Jobs and pods. */}}
{{- define "evermind.name" -}}
{{- $name := ternary .Release.Name (printf "%s-evermind" .Release.Name) (contains "evermind" .Release.Name) -}}
{{- if or (gt (len $name) 40) (contains "." $name) -}}
{{- fail (printf "the name %s has a dot or more than 40 characters: choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{- define "evermind.labels" -}}
app.kubernetes.io/name: evermind
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{/* Selects the nodes, but not the pods of Jobs. */}}
{{- define "evermind.selector" -}}
app.kubernetes.io/name: evermind
app.kubernetes.io/instance: {{ quote .Release.Name }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The DNS name of the Service for clients. */}}
{{- define "evermind.host" -}}
{{ include "evermind.name" . }}.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The DNS name of the headless Service. A node's name is its pod's name, a dot, and this name. */}}
{{- define "evermind.domain" -}}
{{ include "evermind.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{/* The names of all nodes, as a JSON array. */}}
{{- define "evermind.nodes" -}}
{{- $names := list -}}
{{- range until (int .Values.replicas) -}}
{{- $names = append $names (printf "%s-%d.%s" (include "evermind.name" $) . (include "evermind.domain" $)) -}}
{{- end -}}
{{- toJson $names -}}
{{- end -}}

{{/*
The end of the names that clients use: with a low ndots, musl does not complete a name that ends in
.svc. Empty for a certificate that the user supplies, which need not have the full names.
*/}}
{{- define "evermind.clientSuffix" -}}
{{- if not .Values.tls.existingSecret }}.{{ .Values.clusterDomain | default "cluster.local" }}{{ end -}}
{{- end -}}

{{/* A string as it is, and a number in digits: Helm reads 1000000 as a float, which prints as 1e+06. */}}
{{- define "evermind.text" -}}
{{ ternary . (toJson .) (kindIs "string" .) }}
{{- end -}}

{{/* The names that each certificate has in addition to its node's name, as a JSON array. */}}
{{- define "evermind.tlsNames" -}}
{{- $name := include "evermind.name" . -}}
{{- $host := include "evermind.host" . -}}
{{- $own := list $name (printf "%s.%s" $name .Release.Namespace) $host (printf "%s.%s" $host (.Values.clusterDomain | default "cluster.local")) (include "evermind.domain" .) -}}
{{- concat $own (.Values.tls.extraNames | default list) | toJson -}}
{{- end -}}

{{- define "evermind.secret" -}}
{{ .Values.existingSecret | default (include "evermind.name" .) }}
{{- end -}}

{{/* The Secret with a certificate from the user's CA; empty if the nodes issue their own. */}}
{{- define "evermind.tlsSecret" -}}
{{- if and .Values.tls.existingSecret .Values.tls.certManagerIssuer -}}
{{- fail "set only one of tls.existingSecret and tls.certManagerIssuer" -}}
{{- else if .Values.tls.certManagerIssuer -}}
{{ include "evermind.name" . }}-tls
{{- else -}}
{{ .Values.tls.existingSecret }}
{{- end -}}
{{- end -}}

{{/* The Secret whose key ca.crt clients must trust. */}}
{{- define "evermind.caSecret" -}}
{{ include "evermind.tlsSecret" . | default (include "evermind.secret" .) }}
{{- end -}}

{{/*
The ConfigMap in which the bootstrap Job records the cluster's id. The chart does not render it, so
that no upgrade, rollback or uninstall can make Kubernetes forget that a cluster has existed.
*/}}
{{- define "evermind.record" -}}
{{ include "evermind.name" . }}-cluster
{{- end -}}

{{/* "true" if no cluster is recorded, or if the user has declared the recorded cluster lost. */}}
{{- define "evermind.needsBootstrap" -}}
{{- $id := lookup "v1" "ConfigMap" .Release.Namespace (include "evermind.record" .) | dig "data" "cluster-id" "" -}}
{{- if or (not $id) (eq (trunc 8 $id) (trunc 8 .Values.bootstrap.lostCluster)) }}true{{ end -}}
{{- end -}}

{{/* A digest of the chart's version and of the values that must not change together with `replicas`. */}}
{{- define "evermind.settingsDigest" -}}
{{ omit .Values "replicas" "upgradeHook" "bootstrap" "global" | toJson | print .Chart.Version | sha256sum }}
{{- end -}}
