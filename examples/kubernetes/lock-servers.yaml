# Three independent Redis servers for locks. See README.md.
#
# These manifests are validated against the Kubernetes API types, but have not run on a cluster.
apiVersion: v1
kind: Service
metadata:
  name: redlock-node
spec:
  # Headless: clients address each server by its own name, such as redlock-node-0.redlock-node.
  clusterIP: None
  # A restarted server's quarantine starts when the first client reaches it, which has to happen before it is ready.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: redlock-node
  ports:
    - name: redis
      port: 6379
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: redlock-node
spec:
  serviceName: redlock-node
  # Do not scale: clients must agree on the list of servers, which only "redlock reconfigure" changes safely.
  replicas: 3
  # An update replaces a pod only while all others are ready. With Parallel, it could stop a second server while one is down or
  # in quarantine, and a PodDisruptionBudget does not apply to updates. The price is that the servers start one by one.
  podManagementPolicy: OrderedReady
  updateStrategy:
    type: RollingUpdate
  selector:
    matchLabels:
      app.kubernetes.io/name: redlock-node
  template:
    metadata:
      labels:
        app.kubernetes.io/name: redlock-node
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      affinity:
        podAntiAffinity:
          # One machine must not take two servers down. Use topology.kubernetes.io/zone to survive the loss of a zone.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  app.kubernetes.io/name: redlock-node
      securityContext:
        runAsNonRoot: true
        runAsUser: 999
        runAsGroup: 999
        fsGroup: 999
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: redis
          image: redis:8.6
          workingDir: /data
          command: [redis-server]
          args:
            # Without this, the default user would need no password.
            - --requirepass
            - $(LOCK_PASSWORD)
            # Clients log in as this user, so that another installation refuses them if it gets the address of one of these pods.
            - --user
            - $(LOCK_USER)
            - "on"
            - ">$(LOCK_PASSWORD)"
            - allkeys
            - allchannels
            - allcommands
            # An evicted lock could be granted to a second client.
            - --maxmemory-policy
            - noeviction
            - --maxmemory
            - 256mb
            # Not needed for mutual exclusion. It keeps fencing tokens growing even if all servers restart.
            - --appendonly
            - "yes"
            - --save
            - ""
          env:
            # Name the user after your installation, here and in gateway.yaml.
            # See docs/servers.md#a-user-named-after-the-installation.
            - name: LOCK_USER
              value: payments-prod
            - name: LOCK_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: redlock-servers
                  key: lock-password
          ports:
            - name: redis
              containerPort: 6379
          # The delay keeps the pod unready until its quarantine is over, so that neither a rolling update nor a drain stops
          # the next server too early. It covers 30 s of DNS caching and the quarantine for a MaxTTL of 30 s, with a margin.
          # minReadySeconds would not do: a PodDisruptionBudget ignores it.
          # There is no liveness probe, because restarting a slow server would add a quarantine to the delay.
          readinessProbe:
            tcpSocket:
              port: redis
            initialDelaySeconds: 90
            periodSeconds: 5
          resources:
            requests:
              cpu: 100m
              memory: 512Mi
            limits:
              memory: 512Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - name: data
              mountPath: /data
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 1Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: redlock-node
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: redlock-node
---
# Whoever reaches the servers with the password can take and delete every lock.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: redlock-node
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: redlock-node
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              redlock-client: "true"
      ports:
        - port: redis
