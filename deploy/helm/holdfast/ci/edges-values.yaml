site: shop-17
role: edge
replicas: 2
join:
  - holdfast-home-0.holdfast-home.holdfast.svc.cluster.local:8300
  - holdfast-home-1.holdfast-home.holdfast.svc.cluster.local:8300
  - holdfast-home-2.holdfast-home.holdfast.svc.cluster.local:8300
storage: {size: 1Gi}
resources:
  requests: {cpu: 50m, memory: 64Mi}
