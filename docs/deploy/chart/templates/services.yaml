apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name | quote }}
  {{- include "copycat.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "copycat.selector" . | nindent 4 }}
  ports:
    {{- include "copycat.ports" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-peers
  {{- include "copycat.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # Pods become ready only after they have found each other.
  publishNotReadyAddresses: true
  selector:
    {{- include "copycat.selector" . | nindent 4 }}
  ports:
    {{- include "copycat.ports" . | nindent 4 }}
