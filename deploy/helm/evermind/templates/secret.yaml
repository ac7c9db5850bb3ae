{{- /*
A hook, so that the Secret belongs to no revision: a rollback would bring rotated credentials back.
It also survives an uninstall, as the volumes do.
*/}}
{{- if not .Values.existingSecret }}
{{- $name := include "evermind.name" . }}
{{- if not (lookup "v1" "Secret" .Release.Namespace $name) }}
{{- if .Release.IsUpgrade }}
{{- fail (printf "the Secret %s is missing, and a new one would lock the nodes out of their cluster: restore it, or set existingSecret" $name) }}
{{- end }}
{{- /* The first lookup needs no rights outside the namespace. The second covers --create-namespace. */}}
{{- if not (or (lookup "v1" "ServiceAccount" .Release.Namespace "default") (lookup "v1" "Namespace" "" "kube-system")) }}
{{- fail "set existingSecret: without access to the API server, as under `helm template` or Argo CD, each run would generate other secrets (see the chart's README)" }}
{{- end }}
{{- $ca := genCAWithKey (printf "Evermind CA %s" (randAlphaNum 8)) 3650 (genPrivateKey "ecdsa") }}
{{- $adminToken := randAlphaNum 48 }}
{{- $settings := dict "cluster-secret" (randAlphaNum 48) "admin-token-hash" (list (printf "admin sha256:%s" (sha256sum $adminToken))) "ca-cert" $ca.Cert "ca-key" $ca.Key }}
{{- $data := dict }}
{{- range $key, $text := dict "node.toml" (toToml $settings) "ca.crt" $ca.Cert "admin-token" $adminToken "api-key" (printf "evk_%s" (randAlphaNum 48)) "metrics-token" (randAlphaNum 48) }}
{{- $_ := set $data $key (b64enc $text) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "evermind.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
data: {{- toYaml $data | nindent 2 }}
{{- end }}
{{- end }}
