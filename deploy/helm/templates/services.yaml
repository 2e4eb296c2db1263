apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  selector: {{- include "carillon.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: web, port: 7480}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}-nodes
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  # No pod is ready before it has found the others.
  publishNotReadyAddresses: true
  selector: {{- include "carillon.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
    - {name: peer, port: 7401}
    - {name: gossip, port: 7402}
    - {name: gossip-udp, port: 7402, protocol: UDP}
---
# This name exists in DNS while any pod is ready and not terminating. A pod that waits to stop looks at it, so that it
# does not wait for the others when all are being deleted.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "carillon.name" . }}-ready
  {{- include "carillon.metadata" . | nindent 2 }}
spec:
  clusterIP: None
  selector: {{- include "carillon.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 7400}
