topics:
- name: customers
  partitions: 1
  replicationFactor: 1
  configs:
    cleanup.policy: compact
    segment.bytes: "16777216"
- name: events
  partitions: 1
  replicationFactor: 1
  configs:
    retention.ms: "-1"
- name: orders
  partitions: 1
  replicationFactor: 1
  configs:
    retention.ms: "-1"
- name: spread
  partitions: 3
  replicationFactor: 1
  configs:
    compression.type: zstd
    retention.ms: "2592000000"
