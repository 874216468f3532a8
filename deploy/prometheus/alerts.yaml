# Alert rules for Prometheus (rule_files).  The scrape job of the nodes has to be called pyro-cluster, see prometheus.yaml; the alerts about
# object groups work with any job.  Every threshold that is a matter of taste says what it is about.
# Several clusters in one Prometheus must differ in a target label: pyro_cluster, namespace or cluster.  alerts_test.yaml tests each rule.
# The dashboard needs the same set of these labels on all clusters.
groups:
  - name: pyro-cluster-nodes
    rules:
      - alert: PyroTargetsAbsent
        expr: absent(up{job="pyro-cluster"})
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "Prometheus scrapes no node, so the other alerts cannot fire"
          description: All nodes are gone from service discovery, or their job label is not pyro-cluster. On Kubernetes, use the PodMonitor of docs/operate/kubernetes.md.

      - alert: PyroClusterDown
        # Or, for an hour, a named cluster has gone from service discovery, as when its pods cannot be scheduled.
        expr: >-
          max by (job, cluster, namespace, pyro_cluster) (up{job="pyro-cluster"} or max_over_time(up{job="pyro-cluster", pyro_cluster!=""}[1h]) * 0) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no node answers"
          description: Names, locks, events and replicated objects are unavailable. Start the nodes, in any order.

      - alert: PyroNodeDown
        expr: up{job="pyro-cluster"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The others go on as long as a majority of the voters runs. Look at the node's log.

      - alert: PyroNodeNotReady
        expr: pyro_node_ready{job="pyro-cluster"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is alive and not ready"
          description: /readyz?verbose on its HTTP port says why.

      - alert: PyroNoLeader
        # An election takes a second or two. The leader itself may be unreachable for Prometheus, so this asks
        # whether any node knows a leader.
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_raft_has_leader{job="pyro-cluster"}) == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "no node leads"
          description: Reads and writes are refused until a majority of the voters is back. Start the nodes that are down, in any order.

      - alert: PyroNoWrites
        # Lookups may still work. If only the leader's disk hangs, the leader hands over after about two seconds,
        # and this alert does not fire.
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_raft_writes_waiting_seconds{job="pyro-cluster"}) > 10
        labels: {severity: critical}
        annotations:
          summary: "no registration was committed for {{ $value | humanizeDuration }}"
          description: A leader is there, and its log entries do not reach the disks of a majority. Compare pyro_raft_log_write_duration_seconds of the nodes and look at their disks.

      - alert: PyroNoRedundancy
        # As many voters are left as a majority needs: the next one to fail stops the cluster.
        expr: >-
          sum by (job, cluster, namespace, pyro_cluster) (pyro_node_ready{job="pyro-cluster"})
          <= floor(max by (job, cluster, namespace, pyro_cluster) (pyro_raft_members{job="pyro-cluster", suffrage="voter"}) / 2) + 1
          and max by (job, cluster, namespace, pyro_cluster) (pyro_raft_members{job="pyro-cluster", suffrage="voter"}) > 2
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "no further node may fail"
          description: Bring the nodes back that are down, or replace them, see docs/operate/maintenance.md.

      - alert: PyroLeaderChangesOften
        # Transfers during an update of three nodes make three.
        expr: max by (job, cluster, namespace, pyro_cluster) (increase(pyro_raft_leader_changes_total{job="pyro-cluster"}[15m])) > 5
        labels: {severity: warning}
        annotations:
          summary: "leadership changes again and again"
          description: Disks or the network are too slow for the profile's time-outs, or a node lacks processor time. Compare pyro_raft_log_write_duration_seconds and pyro_raft_leader_last_contact_seconds.

      - alert: PyroNodeLags
        # Nodes are scraped at different moments, so each is compared with what was committed a minute ago.
        expr: >-
          max by (job, cluster, namespace, pyro_cluster) (pyro_raft_commit_index{job="pyro-cluster"} offset 1m)
          - on (job, cluster, namespace, pyro_cluster) group_right () pyro_raft_applied_index{job="pyro-cluster"} > 1000
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks {{ $value }} log entries that are over a minute old"
          description: Its disk or its network is slower than those of the others. Leaders keep 10000 entries; a node that is further behind needs a whole snapshot.

      - alert: PyroLogWritesSlow
        # The profile default elects a new leader after 500 ms without a word from the old one.
        expr: histogram_quantile(0.99, sum by (job, cluster, namespace, pyro_cluster, instance, le) (rate(pyro_raft_log_write_duration_seconds_bucket{job="pyro-cluster"}[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} takes {{ $value }} s to sync"
          description: Each change waits for the disks of a majority. Give the data directory a disk of its own, or a faster one.

      # A node stops when it cannot write its log.  Nobody would scrape the failed write, so these two come before it.
      - alert: PyroDiskAlmostFull
        expr: pyro_disk_free_bytes{job="pyro-cluster"} / pyro_disk_bytes{job="pyro-cluster"} < 0.1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its disk left"
          description: The node stops when it cannot write its log. Make room, or give it a larger volume. pyro_data_bytes is what the node itself takes.

      - alert: PyroDiskFillsUp
        # Within four hours if it goes on as in the last one.  A disk that is mostly empty has time, and a node's first snapshots look like growth.
        expr: >-
          predict_linear(pyro_disk_free_bytes{job="pyro-cluster"}[1h], 4 * 3600) < 0
          and pyro_disk_free_bytes{job="pyro-cluster"} / pyro_disk_bytes{job="pyro-cluster"} < 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "the disk of {{ $labels.instance }} will be full within hours"
          description: Something writes to it without end. pyro_data_bytes tells whether it is the node itself.

      - alert: PyroSnapshotFailed
        expr: increase(pyro_raft_snapshot_errors_total{job="pyro-cluster"}[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} could not write a snapshot"
          description: The log grows until one works. Mostly the disk is full.

      - alert: PyroBackupMissing
        # A node saves the next backup up to a twentieth of the interval late, and repeats a failed one each minute.
        expr: time() - pyro_backup_timestamp_seconds{job="pyro-cluster"} > 1.1 * pyro_backup_interval_seconds{job="pyro-cluster"}
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} saves no backups"
          description: Its log says why. Mostly its --backup-dir is full or cannot be written.

      - alert: PyroSnapshotOld
        # A node makes one every 8192 entries, and looks every 30 s or so.
        expr: pyro_raft_last_index{job="pyro-cluster"} - pyro_raft_snapshot_index{job="pyro-cluster"} > 200000
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} entries that are in no snapshot"
          description: A restart has to read them all. Look for errors of snapshots in its log.

      - alert: PyroConnectionsRefused
        expr: increase(pyro_server_connections_refused_total{job="pyro-cluster"}[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has as many clients as it takes, or one client as many connections as it may have"
          description: "See --max-connections and --max-connections-per-client. Programs should keep one proxy and share it."

      - alert: PyroEventsDropped
        # "full": a subscriber is too slow for its queue; "link": another node is, or is away; "failed": a callback does not answer.
        expr: sum by (job, cluster, namespace, pyro_cluster, instance, reason) (rate(pyro_events_dropped_total{job="pyro-cluster"}[5m])) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value | humanize }} events a second ({{ $labels.reason }})"
          description: '"pyro-cluster events topics" shows who subscribes. Make subscribers faster, their queues longer, or choose the policy block.'

      - alert: PyroTopicsRefuseEvents
        # All nodes know, also when the one with the full disk has died.
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_topics_full{job="pyro-cluster"}) == 1
        labels: {severity: critical}
        annotations:
          summary: "durable topics take no events: the disk of a node is full"
          description: The error that publishers get names the node, and pyro_disk_free_bytes shows it. Make room there, and start the nodes that are down. "pyro-cluster events purge" drops old events of your own topics for good.

      - alert: PyroSubscriptionLags
        # Subscribers that work once a day may take longer than a quarter of an hour: leave their subscriptions out.
        expr: max by (job, cluster, namespace, pyro_cluster, topic, subscription) (pyro_subscription_lag_seconds{job="pyro-cluster"}) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subscription }} has not handled an event of {{ $labels.topic }} for {{ $value | humanizeDuration }}"
          description: Its subscribers are gone, frozen or too slow. Jobs that wait for a retry do not count. "pyro-cluster events info TOPIC" shows what is pending. Events that exceed the limits of the topic go, also those that nobody has handled.

      - alert: PyroJobsFail
        expr: max by (job, cluster, namespace, pyro_cluster, topic, subscription) (pyro_problems{job="pyro-cluster", condition="subscription_failing"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "most attempts of {{ $labels.subscription }} at the jobs of {{ $labels.topic }} fail"
          description: '"pyro-cluster status" has the class of the most frequent error. Read the logs of the workers.'

      - alert: PyroDeadLetters
        # If some dead letters are usual for a consumer group, raise the number for it.
        expr: sum by (job, cluster, namespace, pyro_cluster, topic, subscription) (increase(pyro_subscription_dead_letters_total{job="pyro-cluster"}[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subscription }} has given up jobs of {{ $labels.topic }}"
          description: 'The dead letters have their errors. Fix the cause, and requeue them.'

      - alert: PyroNoWorker
        # Leave out the consumer groups whose workers run only from time to time.
        expr: max by (job, cluster, namespace, pyro_cluster, topic, subscription) (pyro_problems{job="pyro-cluster", condition="subscription_unattended"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subscription }} has no worker for the jobs of {{ $labels.topic }}"
          description: 'Start a worker, or read the log of the last one. Remove the consumer group if it is no longer used.'

      - alert: PyroEventsLost
        # After a restart a node may ask for its files before the others are back.
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_topic_segments_lost{job="pyro-cluster"}) > 0
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} lacks events that no other node has"
          description: The node's log names the topic and the events. If a disk with them still exists, start its node again. Else readers get an error there until you restore a backup, or purge a topic of your own up to the next event.

      - alert: PyroCertificateExpires
        # Whoever renews certificates should have done so before.  For certificates that live a few days, choose less.
        expr: >-
          min by (job, cluster, namespace, pyro_cluster, instance, flag) (pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", flag=~"node-cert|tls-cert"})
          - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate in --{{ $labels.flag }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: Put a new one into the file; the node reads it at the next handshake, without a restart.

      - alert: PyroCertificateExpiresSoon
        expr: >-
          min by (job, cluster, namespace, pyro_cluster, instance, flag) (pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", flag=~"node-cert|tls-cert"})
          - time() < 86400
        labels: {severity: critical}
        annotations:
          summary: "the certificate in --{{ $labels.flag }} of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: From then on nobody connects to the node. Put a new one into the file; it needs no restart.

      - alert: PyroAuthorityExpires
        # One that has expired is no trouble any more if another has replaced it, and it can be taken out of the file.
        expr: >-
          pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", flag=~"node-ca|tls-ca|tls-client-ca"} - time() < 30 * 86400
          and pyro_certificate_expiry_timestamp_seconds{job="pyro-cluster", flag=~"node-ca|tls-ca|tls-client-ca"} > time()
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subject }}, which {{ $labels.instance }} trusts by --{{ $labels.flag }}, expires in {{ $value | humanizeDuration }}"
          description: After that nobody accepts the certificates that it signed. Add the new authority to the file of every node first, then issue certificates by it.

      - alert: PyroFileDescriptors
        expr: process_open_fds{job="pyro-cluster"} / process_max_fds{job="pyro-cluster"} > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses most of its file descriptors"
          description: Raise the limit (ulimit -n, LimitNOFILE); a connection takes one.

  # The conditions of "pyro-cluster cluster status" for which no alert above fires, see docs/reference/alerts.md.
  - name: pyro-cluster-conditions
    rules:
      - alert: PyroObjectDown
        expr: max by (job, cluster, namespace, pyro_cluster, condition, object) (pyro_problems{job="pyro-cluster", condition=~"group_down|group_expired|replicas_down|replicated_down"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "no server answers for {{ $labels.object }} ({{ $labels.condition }})"
          description: 'Calls of the object fail. Start one of its servers; "pyro-cluster cluster status" says more.'

      - alert: PyroServiceMissing
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="group_missing"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.object }} is gone, but clients still ask for it"
          description: 'Its last server has shut down. After a deployment, read the log of the new version, or roll it back. If the service is retired, stop its clients.'

      - alert: PyroServiceCrashing
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="service_crashing"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the servers of {{ $labels.object }} keep dying"
          description: 'Read their logs, and look for a call that kills them or a lack of memory. After a deployment, roll it back.'

      - alert: PyroServiceHung
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="service_hung"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.object }} answers nobody"
          description: 'Find what its calls wait for, such as a database, a lock or another object. "pyro-cluster status" says more.'

      - alert: PyroServiceOverloaded
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="service_overloaded"}) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.object }} refuses a fifth of its calls or more, or answers them too late"
          description: 'Send it fewer calls, or find what has made them slower. Unless it is replicated, more servers help too.'

      - alert: PyroServiceRaising
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="service_raising"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.object }} used to succeed, and now most of its calls fail"
          description: '"pyro-cluster status" has the class of the most frequent error. Read the logs of its servers and its callers.'

      - alert: PyroClientCertificateExpires
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_problems{job="pyro-cluster", condition="client_certificate_expiring"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the certificate of a client expires within 14 days"
          description: '"pyro-cluster status" names the client. Renew the certificate, because an expired one opens no new connection.'

      - alert: PyroHandshakesRefused
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_problems{job="pyro-cluster", condition="handshakes_refused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps refusing the credentials of a client"
          description: '"pyro-cluster status" says why, and the log of the node has the address under "client refused".'

      - alert: PyroPublicationsDenied
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_problems{job="pyro-cluster", condition="publications_denied"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the nodes keep denying the publications of a client"
          description: '"pyro-cluster status" names the client and the topic. After a change of the ACL, roll that back.'

      - alert: PyroMemberCertificateExpires
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="member_certificate_expiring"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the certificate of a member of {{ $labels.object }} expires within 14 days"
          description: '"pyro-cluster status" names the member. Renew the certificate, or no client can connect to it from then on.'

      - alert: PyroMemberCertificateExpired
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="member_certificate_expired"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the certificate of a member of {{ $labels.object }} has expired"
          description: '"pyro-cluster status" names the member. No client can connect to it until you renew the certificate.'

      - alert: PyroReplicatedObjectStuck
        expr: max by (job, cluster, namespace, pyro_cluster, condition, object) (pyro_problems{job="pyro-cluster", condition=~"replicated_stalled|replicated_error|events_waiting"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the replicated object {{ $labels.object }} is stuck ({{ $labels.condition }})"
          description: 'A call hangs on all members, the state cannot be saved, or events wait for their topic. "pyro-cluster replicate status OBJECT" says why.'

      - alert: PyroReplicasDisagree
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="replicas_disagree"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "the replicas of the Go object {{ $labels.object }} give different answers"
          description: 'One of its methods is not deterministic. Deploy a fix; "pyro-cluster replicate status OBJECT" shows the replicas.'

      - alert: PyroStandbyWaiting
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition="standby_waiting"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "a new build of the Go object {{ $labels.object }} waits for the old replicas to stop"
          description: 'The deployment has no effect until then. "pyro-cluster replicate status OBJECT" shows the replicas and their builds.'

      - alert: PyroReplicatedStateLarge
        expr: max by (job, cluster, namespace, pyro_cluster, condition, object) (pyro_problems{job="pyro-cluster", condition=~"state_large|tables_near_limit"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the state of the replicated object {{ $labels.object }} is large ({{ $labels.condition }})"
          description: 'Each change saves over 1 MiB, or its tables are near their limit. "pyro-cluster replicate status OBJECT" shows the sizes.'

      - alert: PyroMemberDegraded
        # If the whole service suffers, its own alert fires instead.
        expr: >-
          max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition=~"member_failing|member_hung|member_slow"}) > 0
          unless max by (job, cluster, namespace, pyro_cluster, object) (pyro_problems{job="pyro-cluster", condition=~"service_hung|service_overloaded"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "a member of {{ $labels.object }} fails, hangs or is slow"
          description: '"pyro-cluster ns members OBJECT" shows which, with its latest error. Restart it, or take it out of service with "ns drain".'

      - alert: PyroMembersUnchecked
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_problems{job="pyro-cluster", condition="member_unchecked"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "the leader cannot check some members, so it would not replace a dead one"
          description: '"pyro-cluster status" shows the error. Check DNS, and the open files and ports of the leader.'

      - alert: PyroSubscriptionStuck
        expr: max by (job, cluster, namespace, pyro_cluster, topic, subscription) (pyro_problems{job="pyro-cluster", condition="subscription_stuck"}) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.subscription }} of {{ $labels.topic }} is stuck"
          description: '"pyro-cluster cluster status" says why, and what to do.'

      - alert: PyroSubscriptionLosesEvents
        expr: max by (job, cluster, namespace, pyro_cluster, topic, subscription) (pyro_problems{job="pyro-cluster", condition="subscription_loss"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.topic }} has dropped events that {{ $labels.subscription }} had not handled"
          description: Raise the retention of the topic, add subscribers, or remove the subscription. pyro_events_lost_total counts the events.

      - alert: PyroSeparateClusters
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_problems{job="pyro-cluster", condition="foreign_cluster"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "the --join of {{ $labels.instance }} names nodes of another cluster"
          description: 'Each cluster has names, locks and events of its own. "pyro-cluster cluster status" says what to do.'

      - alert: PyroClusterForming
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_problems{job="pyro-cluster", condition="forming"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is in no cluster yet"
          description: 'Start as many nodes as --expect says, and name them all in --join. The log of the node says what it waits for.'

      - alert: PyroNodeStalled
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_problems{job="pyro-cluster", condition="checks_stalled"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} hangs"
          description: 'Mostly its disk does not answer. Save "pyro-cluster support bundle", then restart the node.'

      - alert: PyroNodeSparesDisk
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_problems{job="pyro-cluster", condition="disk_full"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "the disk of a node is full, and the node stores no new events"
          description: 'Writes go on while a quorum of the other nodes stores them. "pyro-cluster status" names the node. Free disk space there, and it catches up by itself.'

      - alert: PyroRepairStalled
        expr: max by (job, cluster, namespace, pyro_cluster, instance) (pyro_problems{job="pyro-cluster", condition="repair_stalled"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot get the event files that it lacks"
          description: 'These events have fewer copies than there are nodes. Its log says why. Start the nodes that are down.'

      - alert: PyroClockWrong
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_problems{job="pyro-cluster", condition="wrong_clock"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clocks of {{ $value }} nodes are more than 10 s off"
          description: '"pyro-cluster cluster status" names them. Fix their time synchronization (NTP).'

  - name: pyro-cluster-groups
    rules:
      - alert: PyroMembersSuspect
        expr: max by (job, cluster, namespace, pyro_cluster) (pyro_registry_members{health="suspect"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of object groups are dead, unready or drained"
          description: '"pyro-cluster ns members GROUP" shows which and why; take out those that will not come back with "ns leave".'

      - alert: PyroReplicatedMemberAway
        # The others go on.  When none is left, calls fail until one is back.
        expr: max by (job, cluster, namespace, pyro_cluster, object) (pyro_replicated_members{job="pyro-cluster", state="away"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} members of the replicated object {{ $labels.object }} are away"
          description: '"pyro-cluster replicate status OBJECT" shows which and why. Start them again, or replace them with "pyro-cluster replicate".'

      - alert: PyroCallsToGroupFail
        # One in a hundred calls had no answer from any member.
        expr: >-
          sum by (job, cluster, namespace, pyro_cluster, group) (rate(pyro_failover_calls_total{outcome=~"not_executed|unknown"}[5m]))
          / sum by (job, cluster, namespace, pyro_cluster, group) (rate(pyro_failover_calls_total[5m])) > 0.01
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "calls to {{ $labels.group }} fail"
          description: No member answers some of the calls that {{ $labels.job }} makes.

      - alert: PyroRetriesHeldBack
        expr: sum by (job, cluster, namespace, pyro_cluster, group) (increase(pyro_failover_budget_exhausted_total[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "too many retries of calls to {{ $labels.group }}"
          description: So many attempts fail that retries are held back, to keep an outage from becoming an overload.
