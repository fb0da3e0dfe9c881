{{- if .Values.networkPolicy.enabled }}
{{- range $component := include "foretell.components" . | splitList " " | compact }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "foretell.fullname" $ }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "foretell.labels" $ | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "foretell.selectorLabels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  policyTypes: [Ingress, Egress]
  {{- if or (eq $component "server") $.Values.serviceMonitor.enabled }}
  ingress:
    - ports:
        - {port: {{ eq $component "server" | ternary 8080 9090 }}, protocol: TCP}
      {{- with $.Values.networkPolicy.from }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
  {{- end }}
  egress: {{- toYaml $.Values.networkPolicy.egress | nindent 4 }}
{{- end }}
{{- end }}
