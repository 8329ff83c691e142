site: east
role: learner
replicas: 2
join:
  - holdfast-home-0.holdfast-home.holdfast.svc.cluster.local:8300
  - holdfast-home-1.holdfast-home.holdfast.svc.cluster.local:8300
  - holdfast-home-2.holdfast-home.holdfast.svc.cluster.local:8300
