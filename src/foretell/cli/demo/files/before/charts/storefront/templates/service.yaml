apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "storefront.labels" . | nindent 4 }}
  annotations:
    storefront.example/region: {{ .Values.service.region }}
spec:
  {{- if .Values.service.headless }}
  clusterIP: None
  {{- end }}
  selector:
    {{- include "storefront.selector" . | nindent 4 }}
  ports:
    - name: http
      port: 80
      targetPort: http
