{{- $repository := required "image.repository is required: build the image with `make image`, and push it to your registry" .Values.image.repository }}
{{- range $component := include "foretell.components" . | splitList " " | compact }}
{{- $values := get $.Values $component }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "foretell.fullname" $ }}-{{ $component }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "foretell.labels" $ | nindent 4 }}
    app.kubernetes.io/component: {{ $component }}
spec:
  {{- if not ($values.autoscaling).enabled }}
  replicas: {{ $.Values.database.embedded | ternary 1 $values.replicas }}
  {{- end }}
  {{- if $.Values.database.embedded }}
  {{- /* With a second pod, requests would alternate between two databases. */}}
  strategy:
    rollingUpdate: {maxSurge: 0, maxUnavailable: 1}
  {{- end }}
  selector:
    matchLabels:
      {{- include "foretell.selectorLabels" $ | nindent 6 }}
      app.kubernetes.io/component: {{ $component }}
  template:
    metadata:
      labels:
        {{- include "foretell.labels" $ | nindent 8 }}
        app.kubernetes.io/component: {{ $component }}
      {{- with $.Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "foretell.fullname" $ }}
      automountServiceAccountToken: false
      {{- /* A Service named foretell would set FORETELL_PORT to tcp://ADDRESS:PORT. */}}
      enableServiceLinks: false
      securityContext: {{- toYaml $.Values.podSecurityContext | nindent 8 }}
      containers:
        - name: {{ $component }}
          image: {{ $repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          {{- if eq $component "server" }}
          args: [serve, --no-first-token]
          ports:
            - {name: http, containerPort: 8080}
          {{- /* The server listens only after it has migrated the database. */}}
          startupProbe:
            httpGet: {path: /healthz, port: http}
            periodSeconds: 2
            failureThreshold: 150
          livenessProbe:
            httpGet: {path: /healthz, port: http}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            timeoutSeconds: 5
          {{- /* Keep answering until load balancers have removed the pod. */}}
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          {{- else }}
          args: [worker]
          {{- if $.Values.serviceMonitor.enabled }}
          ports:
            - {name: metrics, containerPort: 9090}
          {{- end }}
          {{- end }}
          env: {{- include "foretell.env" $ | trim | nindent 12 }}
            {{- if and (eq $component "worker") $.Values.serviceMonitor.enabled }}
            - {name: FORETELL_METRICS_PORT, value: "9090"}
            {{- end }}
            {{- if and (eq $component "server") $.Values.signIn.issuer }}
            {{- include "foretell.signInEnv" $ | nindent 12 }}
            {{- end }}
          {{- with $.Values.envFrom }}
          envFrom: {{- toYaml . | nindent 12 }}
          {{- end }}
          resources: {{- toYaml $values.resources | nindent 12 }}
          securityContext: {{- toYaml $.Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
            {{- with $.Values.volumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: tmp
          emptyDir:
            sizeLimit: {{ $.Values.tmpSizeLimit }}
        {{- with $.Values.volumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- range $key := list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- if get $.Values $key }}
      {{- pick $.Values $key | toYaml | nindent 6 }}
      {{- end }}
      {{- end }}
{{- end }}
