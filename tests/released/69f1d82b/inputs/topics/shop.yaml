topics:
  - {name: customers, configs: {retention.ms: unlimited}}
---
topics:
  - {name: numbers, replicationFactor: 3, configs: {retention.ms: 2y}}
