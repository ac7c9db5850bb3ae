{{- with .Values.tls.certManagerIssuer }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: {{ include "evermind.name" $ }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "evermind.labels" $ | nindent 4 }}
spec:
  secretName: {{ include "evermind.tlsSecret" $ }}
  issuerRef: {{ toJson . }}
  commonName: {{ include "evermind.name" $ }}
  {{- $pods := printf "*.%s" (include "evermind.domain" $) }}
  dnsNames: {{ concat (include "evermind.tlsNames" $ | fromJsonArray) (list $pods (print $pods (include "evermind.clientSuffix" $))) | toJson }}
  usages: [digital signature, server auth, client auth]
  privateKey: { algorithm: ECDSA, size: 256, rotationPolicy: Always }
{{- end }}
