topics:
  - name: spread
    partitions: 4
    configs: &shared
      retention.ms: 60d
  - name: added
    configs:
      <<: *shared
      max.message.bytes: 2m
