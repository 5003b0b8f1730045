# A nightly job that is deployed in several clusters or namespaces, and runs in one of them. See docs/command.md.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: report
spec:
  schedule: "0 3 * * *"
  timeZone: Etc/UTC
  # Kubernetes would otherwise start a missed job hours late, when the lock is long gone.
  startingDeadlineSeconds: 60
  jobTemplate:
    spec:
      # A retry would find the lock held and exit with 0, which would hide the failure.
      backoffLimit: 0
      template:
        metadata:
          labels:
            redlock-client: "true" # for the NetworkPolicy of examples/kubernetes
        spec:
          restartPolicy: Never
          containers:
            - name: report
              image: report:local # your image, with the redlock command copied into it
              # --min-hold covers --outage-wait, startingDeadlineSeconds, and seven minutes for scheduling the pod and
              # pulling its image.
              command: [redlock, run, --outage-wait=2m, --min-hold=10m, --skip-held, report, --, /opt/report.sh]
              env:
                - name: REDLOCK_NODES
                  valueFrom:
                    secretKeyRef:
                      name: report
                      key: redlock-nodes
