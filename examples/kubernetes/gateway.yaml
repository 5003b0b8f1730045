# Two gateways in front of the servers of lock-servers.yaml. See README.md.
#
# These manifests are validated against the Kubernetes API types, but have not run on a cluster.
apiVersion: v1
kind: Service
metadata:
  name: redlock-gateway
spec:
  selector:
    app.kubernetes.io/name: redlock-gateway
  # The HTTP port is left out, because it has no login.
  ports:
    - name: resp
      port: 6380
      targetPort: resp
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: redlock-gateway
spec:
  replicas: 2
  strategy:
    rollingUpdate:
      maxUnavailable: 0
  selector:
    matchLabels:
      app.kubernetes.io/name: redlock-gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/name: redlock-gateway
        redlock-client: "true"
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # Longer than the preStop delay plus --drain.
      terminationGracePeriodSeconds: 30
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              app.kubernetes.io/name: redlock-gateway
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: gateway
          # Build this image from cmd/redlock/Dockerfile, and put its name in your registry here.
          image: redlock:local
          args:
            - serve
            # The same as in all other clients. The largest value determines the quarantine of every server.
            - --max-ttl=30s
            - --listen=0.0.0.0:6380
            - --http=0.0.0.0:6381
            - --drain=10s
            - --users=/etc/redlock/users
            - --tls-cert=/etc/redlock/cert.pem
            - --tls-key=/etc/redlock/key.pem
            - --json
          env:
            # The same as in lock-servers.yaml.
            - name: LOCK_USER
              value: payments-prod
            - name: LOCK_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: redlock-servers
                  key: lock-password
            - name: REDLOCK_NODES
              value: "redis://$(LOCK_USER):$(LOCK_PASSWORD)@redlock-node-0.redlock-node:6379,\
                redis://$(LOCK_USER):$(LOCK_PASSWORD)@redlock-node-1.redlock-node:6379,\
                redis://$(LOCK_USER):$(LOCK_PASSWORD)@redlock-node-2.redlock-node:6379"
            - name: REDLOCK_DATA
              valueFrom:
                secretKeyRef:
                  name: redlock-servers
                  key: data-url
          ports:
            - name: resp
              containerPort: 6380
            - name: http
              containerPort: 6381
          # /healthz does not depend on Redis, so an outage there does not restart the gateways.
          livenessProbe:
            httpGet:
              path: /healthz
              port: http
            periodSeconds: 10
            timeoutSeconds: 3
          # /renewz succeeds while leases can be renewed. /readyz would take all gateways out of the Service during a
          # quarantine, and holders could not reconnect to renew. The probe queries every lock server, which also starts the
          # quarantine of one that has restarted.
          readinessProbe:
            httpGet:
              path: /renewz
              port: http
            periodSeconds: 5
            timeoutSeconds: 3
          lifecycle:
            # Keeps accepting connections until the Service has stopped sending them.
            preStop:
              sleep:
                seconds: 5
          resources:
            requests:
              cpu: 250m
              memory: 256Mi
            limits:
              memory: 2Gi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            # Without subPath, so that the gateway sees new users and certificates without a restart.
            - name: files
              mountPath: /etc/redlock
              readOnly: true
      volumes:
        - name: files
          secret:
            secretName: redlock-gateway
            defaultMode: 0440
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redlock-gateway
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: redlock-gateway
