{{- include "copycat.validate" . }}
{{- $host := printf "$(POD_NAME).%s" (include "copycat.domain" .) }}
{{- /* With --reuse-values, a release of an older chart lacks this value. */}}
{{- $delay := .Values.maxStopDelaySeconds | default 3600 | int }}
{{- $scheme := empty .Values.tls.secretName | ternary "HTTP" "HTTPS" -}}
{{- $identity := and .Values.backup.restoreFrom .Values.backup.restoreIdentitySecretName }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "copycat.metadata" . | nindent 2 }}
spec:
  serviceName: {{ .Release.Name }}-peers
  replicas: {{ .Values.replicas }}
  # No pod becomes ready alone. With this policy, an update deletes a pod even if a lower one is
  # unready, so the preStop hook has to protect the quorum.
  podManagementPolicy: Parallel
  minReadySeconds: 5
  selector:
    matchLabels:
      {{- include "copycat.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "copycat.selector" . | nindent 8 }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      # A Service named copycat would set COPYCAT_* variables, which are options.
      enableServiceLinks: false
      automountServiceAccountToken: false
      {{- with .Values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      # The hook's last check may take 30 s, which leaves the server a minute.
      terminationGracePeriodSeconds: {{ add $delay 90 }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range list "imagePullSecrets" "priorityClassName" "nodeSelector" "tolerations" }}
      {{- if get $.Values . }}
      {{ . }}: {{ get $.Values . | toJson }}
      {{- end }}
      {{- end }}
      affinity:
        {{- with .Values.affinity }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ . }}
                labelSelector:
                  matchLabels:
                    {{- include "copycat.selector" $ | nindent 20 }}
            {{- end }}
        {{- end }}
      containers:
        - name: copycat
          image: {{ required "set image to one built from Containerfile" .Values.image | quote }}
          imagePullPolicy: {{ .Values.imagePullPolicy }}
          args:
            - server
            - --replicas={{ .Values.replicas }}
            # The root of a volume belongs to root, and is open to the group.
            - --data=/data/copycat
            - --http={{ .Values.listenHost }}:8700
            - --peer={{ .Values.listenHost }}:9700
            - --advertise-http={{ $host }}:8700
            - --advertise-peer={{ $host }}:9700
            - {{ printf "--allow-host=%s" (include "copycat.hosts" .) | quote }}
            {{- with .Values.zones }}
            - --pod-zones={{ join "," . }}
            {{- end }}
            {{- if .Values.etcd.enabled }}
            - --etcd={{ .Values.listenHost }}:2379
            - --advertise-etcd={{ $host }}:2379
            {{- end }}
            {{- if .Values.tls.secretName }}
            - --tls-ca=/secrets/tls/ca.crt
            - --tls-cert=/secrets/tls/tls.crt
            - --tls-key=/secrets/tls/tls.key
            {{- end }}
            {{- if .Values.insecure }}
            - --insecure
            {{- end }}
            {{- if .Values.auth.secretName }}
            - --auth
            - --admin-token-file=/secrets/auth/token
            {{- end }}
            {{- with .Values.backup.to }}
            - {{ printf "--backup-to=%s" . | quote }}
            - --backup-every={{ $.Values.backup.every }}
            {{- with $.Values.backup.keep }}
            - --backup-keep={{ int . }}
            {{- end }}
            {{- range $.Values.backup.recipients }}
            - {{ printf "--backup-recipient=%s" . | quote }}
            {{- end }}
            {{- end }}
            {{- with .Values.backup.restoreFrom }}
            - {{ printf "--restore-from=%s" . | quote }}
            {{- with $.Values.backup.restoreAt }}
            - {{ printf "--restore-at=%s" . | quote }}
            {{- end }}
            {{- if $identity }}
            - --restore-identity=/secrets/restore/identity
            {{- end }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: { fieldPath: metadata.name }
            {{- with .Values.zoneLabel }}
            - name: COPYCAT_ZONE
              valueFrom:
                fieldRef: { fieldPath: "metadata.labels['{{ . }}']" }
            {{- end }}
            # A snapshot of etcd from S3 needs a temporary file, and the root is read-only.
            - { name: TMPDIR, value: /data }
            {{- range .Values.extraEnv }}
            - {{ toJson . }}
            {{- end }}
          {{- with .Values.backup.secretName }}
          envFrom:
            - secretRef: { name: {{ quote . }} }
          {{- end }}
          ports:
            - { name: api, containerPort: 8700 }
            - { name: peer, containerPort: 9700 }
            {{- if .Values.etcd.enabled }}
            - { name: etcd, containerPort: 2379 }
            {{- end }}
          # A server is silent while it waits for the others, restores, or reads its log.
          startupProbe:
            httpGet: { path: /livez, port: api, scheme: {{ $scheme }} }
            periodSeconds: 5
            timeoutSeconds: 4
            failureThreshold: 720
          livenessProbe:
            httpGet: { path: /livez, port: api, scheme: {{ $scheme }} }
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 12
          readinessProbe:
            httpGet: { path: /readyz, port: api, scheme: {{ $scheme }} }
            periodSeconds: 3
            timeoutSeconds: 3
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command:
                  - bash
                  - -c
                  - {{ .Files.Get "pre-stop.sh" | quote }}
                  - pre-stop.sh
                  - {{ quote $delay }}
                  - {{ quote .Values.replicas }}
                  - {{ include "copycat.domain" . }}
                  {{- if .Values.tls.secretName }}
                  - --ca=/secrets/tls/ca.crt
                  {{- end }}
                  {{- if .Values.auth.secretName }}
                  - --token-file=/secrets/auth/token
                  {{- end }}
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            {{- range $name := list "tls" "auth" }}
            {{- if (get $.Values $name).secretName }}
            - { name: {{ $name }}, mountPath: /secrets/{{ $name }}, readOnly: true }
            {{- end }}
            {{- end }}
            {{- if $identity }}
            - { name: restore, mountPath: /secrets/restore, readOnly: true }
            {{- end }}
            {{- if .Values.backup.claimName }}
            - { name: backups, mountPath: /backups }
            {{- end }}
      volumes:
        {{- range $name := list "tls" "auth" }}
        {{- with (get $.Values $name).secretName }}
        - name: {{ $name }}
          secret: { secretName: {{ quote . }}, defaultMode: 0440 }
        {{- end }}
        {{- end }}
        {{- with $identity }}
        - name: restore
          # Pods must start without it once they have data.
          secret: { secretName: {{ quote . }}, defaultMode: 0440, optional: true }
        {{- end }}
        {{- with .Values.backup.claimName }}
        - name: backups
          persistentVolumeClaim: { claimName: {{ quote . }} }
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
