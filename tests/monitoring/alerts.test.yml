# Tests of the alert rules, for `promtool test rules`. In each test the job k has the fault, and
# the job quiet has what is normal and must not alert.
rule_files: [../../packaging/monitoring/alerts.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'kafka_network_requestmetrics_errors_total{job="k",instance="a",request="Produce",error="INVALID_RECORD"}', values: _x25 1x35}
      - {series: 'kafka_network_requestmetrics_errors_total{job="quiet",instance="b",request="Produce",error="INVALID_RECORD"}', values: 5x60}
      - {series: 'kafka_network_requestmetrics_errors_total{job="quiet",instance="b",request="Produce",error="NOT_LEADER_OR_FOLLOWER"}', values: 0+1x60}
    alert_rule_test:
      - alertname: KafkaRecordsRejected
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", request: Produce, error: INVALID_RECORD}
            exp_annotations:
              summary: a rejects records with INVALID_RECORD, so a producer may be losing data.
              description: Search its log for "rejected records", which names the topic, the client and the reason.
  - interval: 1m
    input_series:
      - {series: 'up{job="k",instance="a"}', values: 0x60}
      - {series: 'up{job="quiet",instance="b"}', values: 1x60}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="k",instance="a"}', values: 1x3}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaNodeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: a is not responding.
              description: Check its log and restart it.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="k",instance="a"}', values: 0x60}
      - {series: 'kafka_controller_kafkacontroller_activecontrollercount{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaNoActiveController
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k"}
            exp_annotations:
              summary: k does not have exactly one active controller.
              description: Start a majority of the controllers, and check that all of them are scraped.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="k",instance="a"}', values: 2x60}
      - {series: 'kafka_controller_kafkacontroller_offlinepartitionscount{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaOfflinePartitions
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k"}
            exp_annotations:
              summary: Partitions of k have no leader.
              description: kafka-topics --describe --unavailable-partitions lists them. Start a broker that was in their ISR.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="k",instance="a"}', values: 2x60}
      - {series: 'kafka_server_replicamanager_underminisrpartitioncount{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaUnderMinIsr
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k"}
            exp_annotations:
              summary: Partitions of k reject writes with acks=all.
              description: kafka-topics --describe --under-min-isr-partitions lists them. Bring their replicas back.
  - interval: 1m
    input_series:
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_log_logmanager_offlinelogdirectorycount{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaLogDirectoryOffline
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: A log directory of a has failed.
              description: kafka-log-dirs --describe identifies it. Repair or replace the disk, and restart the node.
  - interval: 1m
    input_series:
      - {series: 'kafka_log_logmanager_damagedlogcount{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_log_logmanager_damagedlogcount{job="quiet",instance="b"}', values: 0x28 1x1 0x30}
    alert_rule_test:
      - alertname: KafkaLogDamaged
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: a cannot repair a damaged log.
              description: ottla health names the file, the offsets and the next step.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_metadataerrorcount{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_controller_kafkacontroller_metadataerrorcount{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaMetadataErrors
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: a has rejected a quorum leader, or its controller has failed.
              description: Its log has the cause and the fix.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="k",instance="a"}', values: 0x25 1x30}
      - {series: 'kafka_controller_controllerstats_uncleanleaderelections_total{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaUncleanElection
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k"}
            exp_annotations:
              summary: k has elected a replica that was not in sync, so records may be lost.
              description: The log of the active controller names the partition.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="k",instance="a"}', values: 5x60}
      - {series: 'kafka_server_replicamanager_underreplicatedpartitions{job="quiet",instance="b"}', values: 0x24 5x5 0x30}
    alert_rule_test:
      - alertname: KafkaUnderReplicated
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k"}
            exp_annotations:
              summary: Partitions of k are under-replicated.
              description: Do not stop another node. ottla health shows which broker is behind.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_controller_kafkacontroller_fencedbrokercount{job="quiet",instance="b"}', values: 0x24 1x5 0x30}
    alert_rule_test:
      - alertname: KafkaBrokerFenced
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k"}
            exp_annotations:
              summary: A broker of k is fenced.
              description: Start it, or unregister it if it was removed permanently.
  - interval: 1m
    input_series:
      - {series: 'kafka_controller_kafkacontroller_lastappliedrecordlagms{job="k",instance="a"}', values: 0+60000x60}
      - {series: 'kafka_controller_kafkacontroller_lastappliedrecordlagms{job="quiet",instance="b"}', values: 400x60}
    alert_rule_test:
      - alertname: KafkaMetadataStale
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: a has stale metadata.
              description: Check its connectivity to the controllers, and its clock.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_raftmetrics_voter_lag{job="k",instance="a",voter="2"}', values: 0+120x60}
      - {series: 'kafka_server_raftmetrics_voter_lag{job="quiet",instance="b",voter="2"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaVoterBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", voter: "2"}
            exp_annotations:
              summary: Controller 2 of k is behind on the metadata log.
              description: Do not stop another controller. kafka-metadata-quorum describe --replication shows all voters.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_isrshrinks_total{job="k",instance="a"}', values: 0+1x60}
      - {series: 'kafka_server_replicamanager_isrshrinks_total{job="quiet",instance="b"}', values: 0x10 500x50}
    alert_rule_test:
      - alertname: KafkaIsrFlapping
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: Followers of a fall out of sync repeatedly.
              description: Look for a slow disk or network at the followers.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_server_replicamanager_partitionswithlatetransactionscount{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaLateTransaction
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: A transaction on a has been open too long, and blocks read_committed consumers.
              description: kafka-transactions find-hanging lists it.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_certificate_expiry_days{job="k",instance="a"}', values: 13x60}
      - {series: 'kafka_server_certificate_expiry_days{job="quiet",instance="b"}', values: 200x60}
    alert_rule_test:
      - alertname: KafkaCertificateExpires
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: A certificate or a revocation list of a expires within two weeks.
              description: The labels of kafka_server_certificate_expiry_days name it. Renew it.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_lag_sum{job="k",instance="a",consumergroup="g",topic="t"}', values: 0+5x60}
      - {series: 'kafka_consumergroup_lag_sum{job="quiet",instance="b",consumergroup="g",topic="t"}', values: 0+5x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="k",instance="a",consumergroup="g",topic="t"}', values: 7x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="quiet",instance="b",consumergroup="g",topic="t"}', values: 0+9x60}
      - {series: 'kafka_consumergroup_members{job="k",instance="a",consumergroup="g"}', values: 1x60}
      - {series: 'kafka_consumergroup_members{job="quiet",instance="b",consumergroup="g"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaGroupStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", consumergroup: "g", topic: "t"}
            exp_annotations:
              summary: Group g has members, but commits no offsets for t.
              description: Read the log of its application.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_lag_sum{job="k",consumergroup="g",topic="t"}', values: 0+5x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="k",consumergroup="g",topic="t"}', values: 7x60}
      - {series: 'kafka_consumergroup_members{job="k",consumergroup="g"}', values: 1x60}
      - {series: 'kafka_consumergroup_lag_sum{job="blocked",consumergroup="g",topic="t"}', values: 0+5x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="blocked",consumergroup="g",topic="t"}', values: 7x60}
      - {series: 'kafka_consumergroup_members{job="blocked",consumergroup="g"}', values: 1x60}
      - {series: 'kafka_consumergroup_blocked_partitions{job="blocked",consumergroup="g",topic="t"}', values: 1x60}
      - {series: 'kafka_consumergroup_lag_sum{job="aborted",consumergroup="g",topic="t"}', values: 0+5x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="aborted",consumergroup="g",topic="t"}', values: 7x60}
      - {series: 'kafka_consumergroup_members{job="aborted",consumergroup="g"}', values: 1x60}
      - {series: 'kafka_consumergroup_unread_records{job="aborted",consumergroup="g",topic="t"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaGroupStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", consumergroup: "g", topic: "t"}
            exp_annotations:
              summary: Group g has members, but commits no offsets for t.
              description: Read the log of its application.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_unread_records{job="k",consumergroup="g",topic="t"}', values: 5x180}
      - {series: 'kafka_consumergroup_members{job="k",consumergroup="g"}', values: 0x180}
      - {series: 'kafka_consumergroup_current_offset_sum{job="k",consumergroup="g",topic="t"}', values: 0+1x10 10x170}
      - {series: 'kafka_consumergroup_unread_records{job="running",consumergroup="g",topic="t"}', values: 5x180}
      - {series: 'kafka_consumergroup_members{job="running",consumergroup="g"}', values: 0x180}
      - {series: 'kafka_consumergroup_current_offset_sum{job="running",consumergroup="g",topic="t"}', values: 0+1x180}
      - {series: 'kafka_consumergroup_unread_records{job="reset",consumergroup="g",topic="t"}', values: 5x180}
      - {series: 'kafka_consumergroup_members{job="reset",consumergroup="g"}', values: 0x180}
      - {series: 'kafka_consumergroup_current_offset_sum{job="reset",consumergroup="g",topic="t"}', values: 9x10 0x170}
    alert_rule_test:
      - alertname: KafkaGroupStopped
        eval_time: 3h
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", consumergroup: "g", topic: "t"}
            exp_annotations:
              summary: Group g has stopped reading t.
              description: Restart its application, or delete the group if it is no longer needed.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_blocked_partitions{job="k",consumergroup="g",topic="t"}', values: 1x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="k",consumergroup="g",topic="t"}', values: 7x60}
      - {series: 'kafka_consumergroup_blocked_partitions{job="checkpoints",consumergroup="g",topic="t"}', values: 1x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="checkpoints",consumergroup="g",topic="t"}', values: 0+9x60}
    alert_rule_test:
      - alertname: KafkaGroupBlocked
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", consumergroup: "g", topic: "t"}
            exp_annotations:
              summary: Group g waits for an open transaction in t.
              description: ottla lag --status names the transaction.
  - interval: 1m
    input_series:
      - {series: 'kafka_consumergroup_deleted_unread_records{job="k",consumergroup="g",topic="t"}', values: 0x25 90x35}
      - {series: 'kafka_consumergroup_unread_records{job="k",consumergroup="g",topic="t"}', values: 500x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="k",consumergroup="g",topic="t"}', values: 0+1x60}
      - {series: 'kafka_consumergroup_deleted_unread_records{job="marker",consumergroup="g",topic="t"}', values: 0x25 1x35}
      - {series: 'kafka_consumergroup_unread_records{job="marker",consumergroup="g",topic="t"}', values: 0x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="marker",consumergroup="g",topic="t"}', values: 0 5x59}
      - {series: 'kafka_consumergroup_deleted_unread_records{job="abandoned",consumergroup="g",topic="t"}', values: 0+9x60}
      - {series: 'kafka_consumergroup_unread_records{job="abandoned",consumergroup="g",topic="t"}', values: 500x60}
      - {series: 'kafka_consumergroup_current_offset_sum{job="abandoned",consumergroup="g",topic="t"}', values: 5x60}
    alert_rule_test:
      - alertname: KafkaGroupLosesRecords
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", consumergroup: "g", topic: "t"}
            exp_annotations:
              summary: Records of t were deleted before group g read them.
              description: Raise the topic's retention, or add consumers.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="k",instance="a"}', values: 0.1x60}
      - {series: 'kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent{job="quiet",instance="b"}', values: 0.6x60}
    alert_rule_test:
      - alertname: KafkaThreadsBusy
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: a is more than 80 % busy.
              description: Add CPUs, or move partitions to other brokers.
  - interval: 1m
    input_series:
      - {series: 'process_open_fds{job="k",instance="a"}', values: 900x60}
      - {series: 'process_open_fds{job="quiet",instance="b"}', values: 100x60}
      - {series: 'process_max_fds{job="k",instance="a"}', values: 1024x60}
      - {series: 'process_max_fds{job="quiet",instance="b"}', values: 1024x60}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaFewFileDescriptors
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: a uses more than 80 % of its file descriptors.
              description: Raise the limit, or look for clients that leak connections.
  - interval: 1m
    input_series:
      - {series: 'up{job="k",instance="a"}', values: 0x60}
      - {series: 'up{job="quiet",instance="a"}', values: 1x60}
      - {series: 'kafka_connect_worker_healthy{job="k",instance="a"}', values: 1x3}
      - {series: 'kafka_connect_worker_healthy{job="quiet",instance="a"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaConnectWorkerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The worker a is not responding.
              description: Check its log and restart it.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_worker_healthy{job="k",instance="a"}', values: 0x60}
      - {series: 'kafka_connect_worker_healthy{job="quiet",instance="a"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaConnectWorkerUnhealthy
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The worker a cannot handle requests.
              description: Its /health reports the cause.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_java_worker_up{job="k",instance="a"}', values: 0x60}
      - {series: 'kafka_connect_java_worker_failures_total{job="k",instance="b"}', values: 0+1x60}
      - {series: 'kafka_connect_java_worker_up{job="quiet",instance="a"}', values: 1x28 0 0 1x30}
      - {series: 'kafka_connect_java_worker_failures_total{job="quiet",instance="a"}', values: 0x20 1x40}
      - {series: 'kafka_connect_java_connector_status{job="k",instance="b",connector="c",status="failed"}', values: 1x60}
      - {series: 'kafka_connect_java_task_status{job="k",instance="b",connector="c",task="0",status="failed"}', values: 1x60}
      - {series: 'kafka_connect_java_connector_status{job="quiet",instance="a",connector="c",status="stopped"}', values: 1x60}
      - {series: 'kafka_connect_java_task_status{job="quiet",instance="a",connector="d",task="0",status="running"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaConnectJavaWorkerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The Java worker behind a is not responding, or exits repeatedly.
              description: The connectors from jars may not run. The log of ottla's worker reports the cause.
          - exp_labels: {severity: critical, job: "k", instance: "b"}
            exp_annotations:
              summary: The Java worker behind b is not responding, or exits repeatedly.
              description: The connectors from jars may not run. The log of ottla's worker reports the cause.
      - alertname: KafkaConnectConnectorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "b", connector: "c"}
            exp_annotations:
              summary: The connector c has failed.
              description: ottla connect status shows its error.
      - alertname: KafkaConnectTaskFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "b", connector: "c", task: "0"}
            exp_annotations:
              summary: Task 0 of c has failed, cannot start, or fails repeatedly.
              description: ottla connect status shows its error.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_connector_status{job="k",instance="a",connector="c",status="failed"}', values: 1x60}
      - {series: 'kafka_connect_connector_status{job="quiet",instance="a",connector="c",status="paused"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaConnectConnectorFailed
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", connector: "c"}
            exp_annotations:
              summary: The connector c has failed.
              description: ottla connect status shows its error.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_connector_task_status{job="k",instance="a",connector="c",task="0",status="failed"}', values: 1x60}
      - {series: 'kafka_connect_task_failures_total{job="k",instance="a",connector="c",task="1"}', values: 0+1x60}
      - {series: 'kafka_connect_connector_task_status{job="quiet",instance="a",connector="c",task="0",status="running"}', values: 1x60}
      - {series: 'kafka_connect_task_failures_total{job="quiet",instance="a",connector="c",task="0"}', values: 0x20 1x40}
    alert_rule_test:
      - alertname: KafkaConnectTaskFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", connector: "c", task: "0"}
            exp_annotations:
              summary: Task 0 of c has failed, cannot start, or fails repeatedly.
              description: ottla connect status shows its error.
          - exp_labels: {severity: critical, job: "k", instance: "a", connector: "c", task: "1"}
            exp_annotations:
              summary: Task 1 of c has failed, cannot start, or fails repeatedly.
              description: ottla connect status shows its error.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_sink_task_sink_record_lag_max{job="k",instance="a",connector="c",task="0"}', values: 5x60}
      - {series: 'kafka_connect_connector_task_status{job="k",instance="a",connector="c",task="0",status="running"}', values: 1x60}
      - {series: 'kafka_connect_task_last_commit_timestamp_seconds{job="k",instance="a",connector="c",task="0"}', values: 60x60}
      - {series: 'kafka_connect_sink_task_sink_record_lag_max{job="quiet",instance="a",connector="c",task="0"}', values: 5x60}
      - {series: 'kafka_connect_connector_task_status{job="quiet",instance="a",connector="c",task="0",status="running"}', values: 1x60}
      - {series: 'kafka_connect_task_last_commit_timestamp_seconds{job="quiet",instance="a",connector="c",task="0"}', values: 0+60x60}
      - {series: 'kafka_connect_sink_task_sink_record_lag_max{job="idle",instance="a",connector="c",task="0"}', values: 0x60}
      - {series: 'kafka_connect_connector_task_status{job="idle",instance="a",connector="c",task="0",status="running"}', values: 1x60}
      - {series: 'kafka_connect_task_last_commit_timestamp_seconds{job="idle",instance="a",connector="c",task="0"}', values: 60x60}
      - {series: 'kafka_connect_sink_task_sink_record_lag_max{job="paused",instance="a",connector="c",task="0"}', values: 5x60}
      - {series: 'kafka_connect_connector_task_status{job="paused",instance="a",connector="c",task="0",status="paused"}', values: 1x60}
      - {series: 'kafka_connect_task_last_commit_timestamp_seconds{job="paused",instance="a",connector="c",task="0"}', values: 60x60}
    alert_rule_test:
      - alertname: KafkaConnectSinkStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", connector: "c", task: "0"}
            exp_annotations:
              summary: Task 0 of c has records to write, but commits none.
              description: ottla connect status shows its last error. An object storage sink commits only when it rotates its objects.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_source_task_source_record_active_count{job="k",instance="a",connector="c",task="0"}', values: 5x60}
      - {series: 'kafka_connect_source_task_source_record_write_total{job="k",instance="a",connector="c",task="0"}', values: 7x60}
      - {series: 'kafka_connect_source_task_source_record_active_count{job="quiet",instance="a",connector="c",task="0"}', values: 5x60}
      - {series: 'kafka_connect_source_task_source_record_write_total{job="quiet",instance="a",connector="c",task="0"}', values: 0+9x60}
    alert_rule_test:
      - alertname: KafkaConnectSourceStuck
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", connector: "c", task: "0"}
            exp_annotations:
              summary: Task 0 of c has records that do not reach the brokers.
              description: ottla connect status shows its last error. Check the brokers, and the schema registry if it uses one.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_source_task_held_partition_count{job="k",instance="a",connector="c",task="0"}', values: 1x60}
      - {series: 'kafka_connect_source_task_held_partition_count{job="quiet",instance="a",connector="c",task="0"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaConnectPartitionsHeld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", connector: "c", task: "0"}
            exp_annotations:
              summary: Task 0 of c holds back partitions whose records the brokers reject.
              description: Its last error, which is also in the log, names the topic and the cause.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_connector_discrepancies{job="k",instance="a",connector="c",table="t",kind="deleted-before-read"}', values: 2x60}
    alert_rule_test:
      - alertname: KafkaConnectDataDiffers
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", connector: "c"}
            exp_annotations:
              summary: The connector c has changed or missed data.
              description: ottla connect ledger shows the fix for each entry.
  - interval: 1m
    input_series:
      - {series: 'up{job="k",instance="a"}', values: 0x60}
      - {series: 'up{job="quiet",instance="b"}', values: 1x60}
      - {series: 'kafka_connect_mirror_flow_healthy{job="k",instance="a"}', values: 1x3}
      - {series: 'kafka_connect_mirror_flow_healthy{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaMirrorDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: MirrorMaker a is not responding.
              description: Check its log and restart it.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_mirror_flow_healthy{job="k",instance="a",flow="A->B"}', values: 0x60}
      - {series: 'kafka_connect_mirror_flow_healthy{job="quiet",instance="b",flow="A->B"}', values: 1x28 0 0 1x30}
    alert_rule_test:
      - alertname: KafkaMirrorFlowStopped
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", flow: "A->B"}
            exp_annotations:
              summary: The flow A->B has failed or stalled on a.
              description: Its /ready names the connector or task, and its log has the cause.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_staleness_ms{job="k",topic="A.t",partition="0"}', values: 0+60000x60}
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_staleness_ms{job="quiet",topic="A.t",partition="0"}', values: 2000x60}
    alert_rule_test:
      - alertname: KafkaMirrorBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", topic: "A.t"}
            exp_annotations:
              summary: The mirrored topic A.t is more than five minutes behind its source.
              description: Check the MirrorMaker log. If it has no error, raise tasks.max.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_lost_offsets{job="k",topic="A.t"}', values: _x80 3x40}
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_lost_offsets{job="quiet",topic="A.t"}', values: 3x120}
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_lost_offsets{job="quiet",topic="A.new"}', values: _x80 0x40}
    alert_rule_test:
      - alertname: KafkaMirrorLostRecords
        eval_time: 90m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", topic: "A.t"}
            exp_annotations:
              summary: The source of A.t has deleted records before they were copied.
              description: The MirrorMaker log lists the offsets. Raise the retention in the source.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_uncopied_topics{job="k",connector="m"}', values: 1x60}
      - {series: 'kafka_connect_mirror_mirrorsourceconnector_uncopied_topics{job="quiet",connector="m"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaMirrorTopicNotCopied
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", connector: "m"}
            exp_annotations:
              summary: m of k is not mirroring some topics or partitions.
              description: The MirrorMaker log lists them, with the cause.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_mirror_mirrorcheckpointconnector_staleness_ms{job="k",group="g"}', values: 0+60000x60}
      - {series: 'kafka_connect_mirror_mirrorcheckpointconnector_untranslated_partitions{job="k",group="h"}', values: 1x60}
      - {series: 'kafka_connect_mirror_mirrorcheckpointconnector_staleness_ms{job="quiet",group="g"}', values: 60000x60}
      - {series: 'kafka_connect_mirror_mirrorcheckpointconnector_untranslated_partitions{job="quiet",group="g"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaMirrorGroupBehind
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", group: "g"}
            exp_annotations:
              summary: Group g lacks current offsets in the target, so it cannot fail over.
              description: Check the MirrorMaker log. Without an error there, the group is behind all offset syncs.
          - exp_labels: {severity: warning, job: "k", group: "h"}
            exp_annotations:
              summary: Group h lacks current offsets in the target, so it cannot fail over.
              description: Check the MirrorMaker log. Without an error there, the group is behind all offset syncs.
  - interval: 1m
    input_series:
      - {series: 'ottla_remote_unreadable_partitions{job="k",instance="a"}', values: 1x60}
      - {series: 'ottla_remote_unreadable_partitions{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaRemoteUnreadable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: Consumers of a wait for records that its bucket does not return.
              description: ottla health names the object. Restore the object, or access to the store.
  - interval: 1m
    input_series:
      - {series: 'ottla_remote_refused_partitions{job="k",instance="a"}', values: 1x60}
      - {series: 'ottla_remote_refused_partitions{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaTieredPartitionRefused
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: a cannot serve tiered partitions, because it has no remote storage configured.
              description: Restart it with the settings for tiered storage that the other brokers have.
  - interval: 1m
    input_series:
      - {series: 'ottla_remote_upload_stalled_seconds{job="k",instance="a"}', values: 900x60}
      - {series: 'ottla_remote_upload_stalled_seconds{job="quiet",instance="b"}', values: 20x60}
    alert_rule_test:
      - alertname: KafkaBucketBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: a cannot upload or delete segments, so its disks may fill.
              description: ottla health reports the cause.
  - interval: 1m
    input_series:
      - {series: 'ottla_backup_age_seconds{job="k",instance="a"}', values: 900x60}
      - {series: 'ottla_backup_age_seconds{job="quiet",instance="b"}', values: 900x60}
      - {series: 'ottla_backup_interval_seconds{job="k",instance="a"}', values: 60x60}
      - {series: 'ottla_backup_interval_seconds{job="quiet",instance="b"}', values: 3600x60}
    alert_rule_test:
      - alertname: KafkaBackupBehind
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: The backup of a is overdue, so a restore would lack recent changes.
              description: ottla health reports the cause.
  - interval: 1m
    input_series:
      - {series: 'ottla_balancer_state{job="k",instance="a",state="blocked"}', values: 1x60}
      - {series: 'ottla_balancer_state{job="k",instance="a",state="stalled"}', values: 0x60}
      - {series: 'ottla_balancer_state{job="quiet",instance="b",state="advising"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaBalancerInTrouble
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a", state: "blocked"}
            exp_annotations:
              summary: The balancer is blocked, so the cluster may not recover automatically.
              description: ottla cluster balancer status reports the cause.
  - interval: 1m
    input_series:
      - {series: 'ottla_service_up{job="k",instance="a",service="sql"}', values: 0x60}
      - {series: 'ottla_service_up{job="quiet",instance="b",service="sql"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaServiceDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", service: "sql"}
            exp_annotations:
              summary: The service sql of a is down.
              description: ottla health and the node's log have the cause.
  - interval: 1m
    input_series:
      - {series: 'schema_registry_leader{job="k",instance="a"}', values: 0x60}
      - {series: 'schema_registry_leader{job="quiet",instance="b"}', values: 1x60}
      - {series: 'schema_registry_leader{job="quiet",instance="c"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaRegistryNoLeader
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k"}
            exp_annotations:
              summary: The registry k has no leader, so it rejects new schemas.
              description: Its log has the cause. Check that all instances are scraped.
  - interval: 1m
    input_series:
      - {series: 'schema_registry_topic_readable{job="k",instance="a"}', values: 0x60}
      - {series: 'schema_registry_topic_readable{job="quiet",instance="b"}', values: 1x60}
    alert_rule_test:
      - alertname: KafkaRegistryTopicUnreadable
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The registry a cannot read its topic.
              description: Run ottla health, and read the log of the registry.
  - interval: 1m
    input_series:
      - {series: 'ottla_sql_degraded{job="k",instance="a"}', values: 1x60}
      - {series: 'ottla_sql_degraded{job="quiet",instance="b"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaSqlDegraded
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The SQL server a cannot read its command topic.
              description: Run ottla health, and read the log of the server.
  - interval: 1m
    input_series:
      - {series: 'ottla_sql_persistent_queries{job="k",instance="a",state="ERROR"}', values: 1x60}
      - {series: 'ottla_sql_persistent_queries{job="quiet",instance="b",state="ERROR"}', values: 0x60}
    alert_rule_test:
      - alertname: KafkaSqlQueryFailing
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a", state: "ERROR"}
            exp_annotations:
              summary: A query on a has failed or makes no progress.
              description: SHOW QUERIES names it, and EXPLAIN shows its errors.
  # In k one target disappears, and in all the only one. In quiet, b gets a new address, and c and d are removed.
  - interval: 1m
    input_series:
      - {series: 'up{job="k",instance="a"}', values: 1x60}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="k",instance="a"}', values: 1x60}
      - {series: 'ottla_node_info{job="k",instance="a",id="1"}', values: 1x60}
      - {series: 'up{job="k",instance="b"}', values: 1x10 stale}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="k",instance="b"}', values: 1x10 stale}
      - {series: 'ottla_node_info{job="k",instance="b",id="2"}', values: 1x10 stale}
      - {series: 'ottla_required_node{job="k",instance="a",id="1"}', values: 1x60}
      - {series: 'ottla_required_node{job="k",instance="a",id="2"}', values: 1x60}
      - {series: 'up{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'ottla_node_info{job="all",instance="a",id="1"}', values: 1x10 stale}
      - {series: 'up{job="quiet",instance="a"}', values: 1x60}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="a"}', values: 1x60}
      - {series: 'ottla_node_info{job="quiet",instance="a",id="1"}', values: 1x60}
      - {series: 'up{job="quiet",instance="b"}', values: 1x10 stale}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="b"}', values: 1x10 stale}
      - {series: 'ottla_node_info{job="quiet",instance="b",id="2"}', values: 1x10 stale}
      - {series: 'up{job="quiet",instance="b2"}', values: _x11 1x49}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="b2"}', values: _x11 1x49}
      - {series: 'ottla_node_info{job="quiet",instance="b2",id="2"}', values: _x11 1x49}
      - {series: 'up{job="quiet",instance="c"}', values: 1x10 stale}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="c"}', values: 1x10 stale}
      - {series: 'ottla_node_info{job="quiet",instance="c",id="3"}', values: 1x10 stale}
      - {series: 'up{job="quiet",instance="d"}', values: 1x10 0x50}
      - {series: 'kafka_server_raftmetrics_current_epoch{job="quiet",instance="d"}', values: 1x10 stale}
      - {series: 'ottla_node_info{job="quiet",instance="d",id="4"}', values: 1x10 stale}
      - {series: 'ottla_required_node{job="quiet",instance="a",id="1"}', values: 1x60}
      - {series: 'ottla_required_node{job="quiet",instance="a",id="2"}', values: 1x60}
      - {series: 'ottla_required_node{job="quiet",instance="a",id="3"}', values: 1x10 stale}
      - {series: 'ottla_required_node{job="quiet",instance="a",id="4"}', values: 1x10 stale}
    alert_rule_test:
      - alertname: KafkaNodeDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "b"}
            exp_annotations:
              summary: b is not responding.
              description: Check its log and restart it.
          - exp_labels: {severity: critical, job: "all", instance: "a"}
            exp_annotations:
              summary: a is not responding.
              description: Check its log and restart it.
  # A service does not answer in k, has no target left in all, and is scaled down in quiet.
  - interval: 1m
    input_series:
      - {series: 'kafka_connect_worker_healthy{job="k",instance="a"}', values: 1x10 stale}
      - {series: 'kafka_connect_worker_healthy{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'kafka_connect_worker_healthy{job="quiet",instance="b"}', values: 1x10 stale}
      - {series: 'schema_registry_leader{job="k",instance="a"}', values: 1x10 stale}
      - {series: 'schema_registry_leader{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'schema_registry_leader{job="quiet",instance="b"}', values: 1x10 stale}
      - {series: 'ottla_sql_degraded{job="k",instance="a"}', values: 1x10 stale}
      - {series: 'ottla_sql_degraded{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'ottla_sql_degraded{job="quiet",instance="b"}', values: 1x10 stale}
      - {series: 'kafka_connect_mirror_flow_healthy{job="k",instance="a",flow="A->B"}', values: 1x10 stale}
      - {series: 'kafka_connect_mirror_flow_healthy{job="all",instance="a",flow="A->B"}', values: 1x10 stale}
      - {series: 'kafka_connect_mirror_flow_healthy{job="quiet",instance="b",flow="A->B"}', values: 1x10 stale}
      - {series: 'up{job="k",instance="a"}', values: 1x10 0x50}
      - {series: 'up{job="all",instance="a"}', values: 1x10 stale}
      - {series: 'up{job="quiet",instance="a"}', values: 1x60}
      - {series: 'up{job="quiet",instance="b"}', values: 1x10 stale}
    alert_rule_test:
      - alertname: KafkaConnectWorkerDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The worker a is not responding.
              description: Check its log and restart it.
          - exp_labels: {severity: critical, job: "all", instance: "a"}
            exp_annotations:
              summary: The worker a is not responding.
              description: Check its log and restart it.
      - alertname: KafkaRegistryDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The registry a is not responding.
              description: Check its log and restart it.
          - exp_labels: {severity: critical, job: "all", instance: "a"}
            exp_annotations:
              summary: The registry a is not responding.
              description: Check its log and restart it.
      - alertname: KafkaSqlDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: The SQL server a is not responding.
              description: Check its log and restart it.
          - exp_labels: {severity: critical, job: "all", instance: "a"}
            exp_annotations:
              summary: The SQL server a is not responding.
              description: Check its log and restart it.
      - alertname: KafkaMirrorDown
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: critical, job: "k", instance: "a"}
            exp_annotations:
              summary: MirrorMaker a is not responding.
              description: Check its log and restart it.
          - exp_labels: {severity: critical, job: "all", instance: "a"}
            exp_annotations:
              summary: MirrorMaker a is not responding.
              description: Check its log and restart it.
  # In k a client is denied every five minutes, and in quiet a few times at once.
  - interval: 1m
    input_series:
      - {series: 'kafka_server_authorizer_denials_total{job="k",instance="a",principal="User:s"}', values: 1x4 2x4 3x4 4x4 5x4 6x4 7x4 8x4}
      - {series: 'kafka_server_authorizer_denials_total{job="quiet",instance="b",principal="User:s"}', values: 1x22 9x40}
    alert_rule_test:
      - alertname: KafkaUserDenied
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", principal: "User:s"}
            exp_annotations:
              summary: User:s keeps being denied by k, so a client may be losing data.
              description: Search the logs of the nodes for "is Denied", which names the operation and the resource. Correct the ACL or the client.
  # Old rejections and late records raise no alert.
  - interval: 1m
    input_series:
      - {series: 'ottla_unsupported_version_requests_total{job="k",instance="a"}', values: 0x25 1x35}
      - {series: 'ottla_unsupported_version_requests_total{job="quiet",instance="b"}', values: 5x60}
      - {series: 'ottla_sql_query_dropped_records_total{job="k",instance="a",query="Q",reason="unreadable"}', values: 0x25 1x35}
      - {series: 'ottla_sql_query_dropped_records_total{job="quiet",instance="b",query="Q",reason="late"}', values: 0+1x60}
    alert_rule_test:
      - alertname: KafkaClientVersionRejected
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", instance: "a"}
            exp_annotations:
              summary: a disconnects a client that is too old or too new, which may be losing data.
              description: Search its log for "rejected the protocol version", which names the client and the next step.
      - alertname: KafkaSqlQuerySkipsRecords
        eval_time: 30m
        exp_alerts:
          - exp_labels: {severity: warning, job: "k", query: "Q"}
            exp_annotations:
              summary: The query Q skips records that it cannot read, process or write.
              description: The log of the SQL server has the records and the cause.
