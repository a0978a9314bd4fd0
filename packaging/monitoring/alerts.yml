# Prometheus' alert rules for ottla. Scrape all nodes of a cluster, its controllers too, under one
# job of their own. No rule needs the series of single partitions. docs/broker/monitoring.md has the rest.
groups:
  - name: ottla
    rules:
      # The three cases: a node does not answer, unless it has been drained and is no voter; a node that
      # is needed is no target any more, as a pod without an address; the job has no target at all.
      - alert: KafkaNodeDown
        expr: >-
          (up == 0 and on (job) last_over_time(kafka_server_raftmetrics_current_epoch[1d])
            unless on (job, instance) (
              last_over_time(ottla_node_info[1d]) and on (job) ottla_required_node
              unless on (job, id) ottla_required_node))
          or max without (id) (
            last_over_time(ottla_node_info[1d]) and on (job, id) ottla_required_node
            unless on (job, id) ottla_node_info
            unless on (job, instance) up)
          or (last_over_time(kafka_server_raftmetrics_current_epoch[1d]) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not responding."
          description: Check its log and restart it.
      - alert: KafkaNoActiveController
        expr: sum by (job) (kafka_controller_kafkacontroller_activecontrollercount) != 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} does not have exactly one active controller."
          description: Start a majority of the controllers, and check that all of them are scraped.
      - alert: KafkaOfflinePartitions
        expr: max by (job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions of {{ $labels.job }} have no leader."
          description: kafka-topics --describe --unavailable-partitions lists them. Start a broker that was in their ISR.
      - alert: KafkaUnderMinIsr
        expr: sum by (job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Partitions of {{ $labels.job }} reject writes with acks=all."
          description: kafka-topics --describe --under-min-isr-partitions lists them. Bring their replicas back.
      - alert: KafkaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        labels: {severity: critical}
        annotations:
          summary: "A log directory of {{ $labels.instance }} has failed."
          description: kafka-log-dirs --describe identifies it. Repair or replace the disk, and restart the node.
      - alert: KafkaLogDamaged
        expr: kafka_log_logmanager_damagedlogcount > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot repair a damaged log."
          description: ottla health names the file, the offsets and the next step.
      - alert: KafkaMetadataErrors
        expr: kafka_controller_kafkacontroller_metadataerrorcount > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has rejected a quorum leader, or its controller has failed."
          description: Its log has the cause and the fix.
      - alert: KafkaUncleanElection
        expr: max by (job) (increase(kafka_controller_controllerstats_uncleanleaderelections_total[15m])) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.job }} has elected a replica that was not in sync, so records may be lost."
          description: The log of the active controller names the partition.
      - alert: KafkaUnderReplicated
        expr: sum by (job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Partitions of {{ $labels.job }} are under-replicated."
          description: Do not stop another node. ottla health shows which broker is behind.
      - alert: KafkaBrokerFenced
        expr: max by (job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "A broker of {{ $labels.job }} is fenced."
          description: Start it, or unregister it if it was removed permanently.
      - alert: KafkaMetadataStale
        expr: kafka_controller_kafkacontroller_lastappliedrecordlagms > 30000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has stale metadata."
          description: Check its connectivity to the controllers, and its clock.
      - alert: KafkaVoterBehind
        expr: max by (job, voter) (kafka_server_raftmetrics_voter_lag) > 100
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Controller {{ $labels.voter }} of {{ $labels.job }} is behind on the metadata log."
          description: Do not stop another controller. kafka-metadata-quorum describe --replication shows all voters.
      - alert: KafkaIsrFlapping
        expr: changes(kafka_server_replicamanager_isrshrinks_total[10m]) > 2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Followers of {{ $labels.instance }} fall out of sync repeatedly."
          description: Look for a slow disk or network at the followers.
      - alert: KafkaRecordsRejected
        # A series begins with its first error, which increase() would miss.
        expr: >-
          kafka_network_requestmetrics_errors_total{request="Produce",
          error=~"INVALID_(RECORD|TIMESTAMP|TOPIC_EXCEPTION|REQUIRED_ACKS)|CORRUPT_MESSAGE|.*_TOO_LARGE|UNSUPPORTED_.*|.*_AUTHORIZATION_FAILED"} > 0
          unless kafka_network_requestmetrics_errors_total == kafka_network_requestmetrics_errors_total offset 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects records with {{ $labels.error }}, so a producer may be losing data."
          description: Search its log for "rejected records", which names the topic, the client and the reason.
      # A denied client may ask only every five minutes, and each time another broker.
      - alert: KafkaUserDenied
        expr: sum by (job, principal) (increase(kafka_server_authorizer_denials_total[6m])) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.principal }} keeps being denied by {{ $labels.job }}, so a client may be losing data."
          description: Search the logs of the nodes for "is Denied", which names the operation and the resource. Correct the ACL or the client.
      - alert: KafkaClientVersionRejected
        expr: increase(ottla_unsupported_version_requests_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} disconnects a client that is too old or too new, which may be losing data."
          description: Search its log for "rejected the protocol version", which names the client and the next step.
      - alert: KafkaLateTransaction
        expr: kafka_server_replicamanager_partitionswithlatetransactionscount > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A transaction on {{ $labels.instance }} has been open too long, and blocks read_committed consumers."
          description: kafka-transactions find-hanging lists it.
      - alert: KafkaCertificateExpires
        expr: min by (job, instance) (kafka_server_certificate_expiry_days) < 14
        labels: {severity: warning}
        annotations:
          summary: "A certificate or a revocation list of {{ $labels.instance }} expires within two weeks."
          description: The labels of kafka_server_certificate_expiry_days name it. Renew it.
      - alert: KafkaGroupStuck
        expr: >-
          delta(kafka_consumergroup_lag_sum[10m]) > 0
          and delta(kafka_consumergroup_current_offset_sum[10m]) == 0
          and on (job, consumergroup) kafka_consumergroup_members > 0
          unless kafka_consumergroup_blocked_partitions > 0
          unless kafka_consumergroup_unread_records == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} has members, but commits no offsets for {{ $labels.topic }}."
          description: Read the log of its application.
      # More than six commits an hour rule out resets, and checkpoints that are too rare for this rule.
      - alert: KafkaGroupStopped
        expr: >-
          min_over_time(kafka_consumergroup_unread_records[10m]) > 0
          and changes(kafka_consumergroup_current_offset_sum[10m]) == 0
          and max_over_time(changes(kafka_consumergroup_current_offset_sum[1h])[1d:10m]) > 6
          and on (job, consumergroup) kafka_consumergroup_members == 0
          unless kafka_consumergroup_blocked_partitions > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} has stopped reading {{ $labels.topic }}."
          description: Restart its application, or delete the group if it is no longer needed.
      - alert: KafkaGroupBlocked
        expr: >-
          min_over_time(kafka_consumergroup_blocked_partitions[10m]) > 0
          and changes(kafka_consumergroup_current_offset_sum[10m]) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.consumergroup }} waits for an open transaction in {{ $labels.topic }}."
          description: ottla lag --status names the transaction.
      - alert: KafkaGroupLosesRecords
        expr: >-
          delta(kafka_consumergroup_deleted_unread_records[15m]) > 0
          and kafka_consumergroup_unread_records offset 15m > 0
          and changes(kafka_consumergroup_current_offset_sum[1d]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Records of {{ $labels.topic }} were deleted before group {{ $labels.consumergroup }} read them."
          description: Raise the topic's retention, or add consumers.
      - alert: KafkaThreadsBusy
        expr: kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent < 0.2
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is more than 80 % busy."
          description: Add CPUs, or move partitions to other brokers.
      - alert: KafkaFewFileDescriptors
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) kafka_server_raftmetrics_current_epoch
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses more than 80 % of its file descriptors."
          description: Raise the limit, or look for clients that leak connections.
      - alert: KafkaRemoteUnreadable
        expr: ottla_remote_unreadable_partitions > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "Consumers of {{ $labels.instance }} wait for records that its bucket does not return."
          description: ottla health names the object. Restore the object, or access to the store.
      - alert: KafkaTieredPartitionRefused
        expr: ottla_remote_refused_partitions > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot serve tiered partitions, because it has no remote storage configured."
          description: Restart it with the settings for tiered storage that the other brokers have.
      - alert: KafkaBucketBehind
        expr: ottla_remote_upload_stalled_seconds > 600 or ottla_remote_failing_partitions > 0 or ottla_remote_unusable > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot upload or delete segments, so its disks may fill."
          description: ottla health reports the cause.
      - alert: KafkaBackupBehind
        expr: ottla_backup_age_seconds - ottla_backup_interval_seconds > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The backup of {{ $labels.instance }} is overdue, so a restore would lack recent changes."
          description: ottla health reports the cause.
      - alert: KafkaBalancerInTrouble
        expr: ottla_balancer_state{state=~"blocked|stalled|misconfigured"} == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The balancer is {{ $labels.state }}, so the cluster may not recover automatically."
          description: ottla cluster balancer status reports the cause.
  # Give the workers of Kafka Connect a job of their own. docs/connect/running.md has their metrics.
  - name: ottla-connect
    rules:
      # One worker that is no target any more looks like a scale-down, and the others take its tasks.
      - alert: KafkaConnectWorkerDown
        expr: >-
          (up == 0 and on (job, instance) last_over_time(kafka_connect_worker_healthy[1d]))
          or (last_over_time(kafka_connect_worker_healthy[1d]) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The worker {{ $labels.instance }} is not responding."
          description: Check its log and restart it.
      - alert: KafkaConnectWorkerUnhealthy
        expr: kafka_connect_worker_healthy == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The worker {{ $labels.instance }} cannot handle requests."
          description: Its /health reports the cause.
      - alert: KafkaConnectJavaWorkerDown
        expr: kafka_connect_java_worker_up == 0 or increase(kafka_connect_java_worker_failures_total[15m]) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The Java worker behind {{ $labels.instance }} is not responding, or exits repeatedly."
          description: The connectors from jars may not run. The log of ottla's worker reports the cause.
      - alert: KafkaConnectConnectorFailed
        expr: >-
          sum without (status) (kafka_connect_connector_status{status="failed"}) > 0
          or sum without (status) (kafka_connect_java_connector_status{status="failed"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The connector {{ $labels.connector }} has failed."
          description: ottla connect status shows its error.
      - alert: KafkaConnectTaskFailing
        expr: >-
          sum without (status) (kafka_connect_connector_task_status{status=~"failed|unassigned"}) > 0
          or sum without (status) (kafka_connect_java_task_status{status=~"failed|unassigned"}) > 0
          or increase(kafka_connect_task_failures_total[10m]) > 2
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.task }} of {{ $labels.connector }} has failed, cannot start, or fails repeatedly."
          description: ottla connect status shows its error.
      - alert: KafkaConnectSinkStuck
        expr: >-
          kafka_connect_sink_task_sink_record_lag_max > 0
          and ignoring (status) kafka_connect_connector_task_status{status="running"}
          unless time() - kafka_connect_task_last_commit_timestamp_seconds < 600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} of {{ $labels.connector }} has records to write, but commits none."
          description: ottla connect status shows its last error. An object storage sink commits only when it rotates its objects.
      - alert: KafkaConnectSourceStuck
        expr: >-
          kafka_connect_source_task_source_record_active_count > 0
          and increase(kafka_connect_source_task_source_record_write_total[5m]) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "Task {{ $labels.task }} of {{ $labels.connector }} has records that do not reach the brokers."
          description: ottla connect status shows its last error. Check the brokers, and the schema registry if it uses one.
      - alert: KafkaConnectPartitionsHeld
        expr: kafka_connect_source_task_held_partition_count > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Task {{ $labels.task }} of {{ $labels.connector }} holds back partitions whose records the brokers reject."
          description: Its last error, which is also in the log, names the topic and the cause.
      - alert: KafkaConnectDataDiffers
        expr: sum without (table, column, kind) (kafka_connect_connector_discrepancies) > 0
        labels: {severity: warning}
        annotations:
          summary: "The connector {{ $labels.connector }} has changed or missed data."
          description: ottla connect ledger shows the fix for each entry.
  # The services of a node, the Schema Registry and the SQL server.
  - name: ottla-services
    rules:
      - alert: KafkaServiceDown
        expr: ottla_service_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The service {{ $labels.service }} of {{ $labels.instance }} is down."
          description: ottla health and the node's log have the cause.
      - alert: KafkaRegistryDown
        expr: >-
          (up == 0 and on (job, instance) last_over_time(schema_registry_leader[1d]))
          or (last_over_time(schema_registry_leader[1d]) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The registry {{ $labels.instance }} is not responding."
          description: Check its log and restart it.
      - alert: KafkaRegistryNoLeader
        expr: sum by (job) (schema_registry_leader) == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The registry {{ $labels.job }} has no leader, so it rejects new schemas."
          description: Its log has the cause. Check that all instances are scraped.
      - alert: KafkaRegistryTopicUnreadable
        expr: schema_registry_topic_readable == 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The registry {{ $labels.instance }} cannot read its topic."
          description: Run ottla health, and read the log of the registry.
      - alert: KafkaSqlDown
        expr: >-
          (up == 0 and on (job, instance) last_over_time(ottla_sql_degraded[1d]))
          or (last_over_time(ottla_sql_degraded[1d]) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The SQL server {{ $labels.instance }} is not responding."
          description: Check its log and restart it.
      - alert: KafkaSqlDegraded
        expr: ottla_sql_degraded == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The SQL server {{ $labels.instance }} cannot read its command topic."
          description: Run ottla health, and read the log of the server.
      - alert: KafkaSqlQueryFailing
        expr: ottla_sql_persistent_queries{state=~"ERROR|UNRESPONSIVE"} > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "A query on {{ $labels.instance }} has failed or makes no progress."
          description: SHOW QUERIES names it, and EXPLAIN shows its errors.
      # Late records and null keys are normal for many queries.
      - alert: KafkaSqlQuerySkipsRecords
        expr: sum by (job, query) (increase(ottla_sql_query_dropped_records_total{reason!~"late|null"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "The query {{ $labels.query }} skips records that it cannot read, process or write."
          description: The log of the SQL server has the records and the cause.
  # MirrorMaker, from its metrics.listener, and its connectors in a worker of Connect.
  - name: ottla-mirror
    rules:
      - alert: KafkaMirrorDown
        expr: >-
          (up == 0 and on (job) last_over_time(kafka_connect_mirror_flow_healthy[1d]))
          or max without (flow) (last_over_time(kafka_connect_mirror_flow_healthy[1d]) unless on (job) up)
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "MirrorMaker {{ $labels.instance }} is not responding."
          description: Check its log and restart it.
      - alert: KafkaMirrorFlowStopped
        expr: kafka_connect_mirror_flow_healthy == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The flow {{ $labels.flow }} has failed or stalled on {{ $labels.instance }}."
          description: Its /ready names the connector or task, and its log has the cause.
      - alert: KafkaMirrorBehind
        expr: max by (job, source, target, topic) (kafka_connect_mirror_mirrorsourceconnector_staleness_ms) > 300000
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "The mirrored topic {{ $labels.topic }} is more than five minutes behind its source."
          description: Check the MirrorMaker log. If it has no error, raise tasks.max.
      - alert: KafkaMirrorLostRecords
        expr: >-
          kafka_connect_mirror_mirrorsourceconnector_lost_offsets > 0
          unless kafka_connect_mirror_mirrorsourceconnector_lost_offsets
          == kafka_connect_mirror_mirrorsourceconnector_lost_offsets offset 1h
        labels: {severity: critical}
        annotations:
          summary: "The source of {{ $labels.topic }} has deleted records before they were copied."
          description: The MirrorMaker log lists the offsets. Raise the retention in the source.
      - alert: KafkaMirrorTopicNotCopied
        expr: kafka_connect_mirror_mirrorsourceconnector_uncopied_topics > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.connector }} of {{ $labels.job }} is not mirroring some topics or partitions."
          description: The MirrorMaker log lists them, with the cause.
      - alert: KafkaMirrorGroupBehind
        expr: >-
          kafka_connect_mirror_mirrorcheckpointconnector_staleness_ms > 900000
          or kafka_connect_mirror_mirrorcheckpointconnector_untranslated_partitions > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "Group {{ $labels.group }} lacks current offsets in the target, so it cannot fail over."
          description: Check the MirrorMaker log. Without an error there, the group is behind all offset syncs.
