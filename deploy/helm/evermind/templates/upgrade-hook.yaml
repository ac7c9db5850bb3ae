{{- $installed := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "evermind.name" .) }}
{{- $current := $installed | dig "spec" "replicas" .Values.replicas | int }}
{{- /* An install renders the hook too: for Argo CD, every sync is an install. */}}
{{- if not (and .Values.upgradeHook.enabled (or .Release.IsInstall (not (include "evermind.needsBootstrap" .)))) }}
{{- if lt (int .Values.replicas) $current }}
{{- fail "replicas cannot be lowered while the upgrade hook is disabled or no running cluster is recorded: the deleted pods would stay voters" }}
{{- end }}
{{- else }}
{{- /* The hook changes the members first. If Kubernetes then refused another value, they would stay changed. */}}
{{- $digest := $installed | dig "metadata" "annotations" "evermind.sh/settings-digest" "" }}
{{- if and (ne (int .Values.replicas) $current) (ne $digest (include "evermind.settingsDigest" .)) }}
{{- fail (printf "replicas cannot change together with other values or the chart's version: first upgrade with replicas=%d" $current) }}
{{- end }}
{{- $commands := list (concat (list "cluster" "set") (include "evermind.nodes" . | fromJsonArray)) }}
{{- /* While a pod is down, the StatefulSet keeps its good revision. A single node never tolerates a failure. */}}
{{- if and .Values.upgradeHook.requireFailureTolerance (gt $current 1) }}
{{- $commands = prepend $commands (list "cluster" "ok-to-stop" "--wait=30s") }}
{{- end }}
{{ include "evermind.hook" (dict "root" . "event" "pre-upgrade" "commands" $commands) }}
{{- end }}
