# Alert rules for Prometheus, for the nodes and brokers of rumormill: see README.md beside this file.
#
# Each rule has a test in which it fires, and none fires in the tests of routine: rumormill/tests/alerts.rs.
# The live page applies them, too: node/host/page/tests/alerts.test.js checks that it can.
#
# They need no names of jobs, except the first one: the job that scrapes them is `rumormill`.

groups:
  - name: rumormill
    rules:
      - alert: RumormillDown
        expr: up{job="rumormill"} == 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} does not answer on /metrics."
          description: "The process has ended or hangs, or its admin.tcp or token has changed. Its log has the reason."

      - alert: RumormillNotReady
        expr: rumormill_ready == 0 unless rumormill_degraded == 1 unless rumormill_draining == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} listens, but takes no work in its cluster."
          description: "`rumormill status` has the reason: it reaches no member at the addresses of `join`, they refuse it, or its service is starting or unhealthy."

      - alert: RumormillMembersFailed
        expr: rumormill_members{standing="failed"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} members as failed."
          description: "They have ended without leaving, or no address leads to them, and no other node has taken over their names. `rumormill members` lists them, and `rumormill forget` ends the search for one."

      # The other members report it, since scrapes of the member itself may be lost.
      - alert: RumormillMemberDegraded
        expr: rumormill_members_degraded > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reports {{ $value }} members as degraded."
          description: "They lose most of their traffic or stall again and again, and take no work. `rumormill members` lists them; their logs say which."

      # Each restart drops some messages, so a live member has to stay out of reach.
      - alert: RumormillMemberUnreachable
        expr: sum without (class, reason) (increase(rumormill_messages_dropped_total{reason="unreachable"}[10m])) > 0 and sum without (routes) (rumormill_members_unreachable{routes="all"}) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} drops messages to a member that it cannot reach."
          description: "A member may be alive for others, while no address leads to it from here. `rumormill ping --all` shows which, and a firewall, NAT or a setting of `reach` is the usual reason."

      # Traffic goes on, but the next fault may take the last route.
      - alert: RumormillMemberOnFallback
        expr: rumormill_members_fallback > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} reaches {{ $value }} members only by a fallback ({{ $labels.transport }})."
          description: "That transport has failed and another one carries its traffic, or with `relay`, another member does. `rumormill ping --all` names the members. A firewall or a wrong `advertise` is the usual reason."

      # Requests that time out while a member restarts count as displaced, so the losses have to go on.
      - alert: RumormillMessagesDropped
        expr: sum without (class) (increase(rumormill_messages_dropped_total{reason=~"displaced|too_large"}[3m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps dropping messages before it can send them ({{ $labels.reason }})."
          description: "displaced: they were sent faster than a peer takes them. too_large: no connection to the peer carries messages of their size."

      - alert: RumormillInboxOverflows
        expr: sum without (class) (increase(rumormill_messages_overflowed_total[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Messages have arrived at {{ $labels.instance }}, and the program did not take them in time."
          description: "The program reads its inbox too slowly, or gets more messages than it can handle."

      # If this node has the address of a failed member of another cluster, that cluster dials it now and then.
      - alert: RumormillConnsRefused
        expr: increase(rumormill_rejected_total{reason=~"cluster|crowded|denied"}[10m]) > 10 and increase(rumormill_rejected_total{reason=~"cluster|crowded|denied"}[2m]) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} keeps refusing peers ({{ $labels.reason }})."
          description: "cluster: they belong to another cluster. crowded: they are too many, or one of them sends garbage. denied: they are not admitted, or their tickets have expired."

      - alert: RumormillSourceFailing
        expr: rumormill_source_failing > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The source of addresses {{ $labels.source }} fails at {{ $labels.instance }}."
          description: "The node uses its last list, and a new node may not find the cluster. `rumormill status` has the reason."

      - alert: RumormillDescriptorsRunOut
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) rumormill_build_info
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has opened {{ $value | humanizePercentage }} of the file descriptors that it may open."
          description: "Without a free one it accepts no connections. Raise LimitNOFILE in its unit, or `ulimit -n`, or lower the limits of connections in its configuration."

      # Renewal is due at half of the lifetime. A short ticket may be renewed several times between two scrapes.
      - alert: RumormillTicketExpires
        expr: rumormill_ticket_expiry_timestamp_seconds - time() < 14 * 86400 unless rumormill_ticket_expiry_timestamp_seconds - timestamp(rumormill_ticket_expiry_timestamp_seconds) > rumormill_ticket_lifetime_seconds / 4
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The ticket of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          description: "Then all members refuse it. Start the node that has the issuer's key, which renews tickets, or issue a new ticket."

      # Authorities renew short certificates at half or two thirds of their lifetime.
      - alert: RumormillCertificateExpires
        expr: rumormill_certificate_expiry_timestamp_seconds - time() < 14 * 86400 unless rumormill_certificate_expiry_timestamp_seconds - time() > rumormill_certificate_lifetime_seconds / 4
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A certificate of {{ $labels.instance }} ends in {{ $value | humanizeDuration }}."
          description: "Then peers refuse it. The log says which one it is. Replace its files, which are read again."

      # A change that needs a restart is refused until a rolling restart has reached the node.
      - alert: RumormillReloadFailed
        expr: rumormill_config_last_reload_successful == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has refused its new configuration."
          description: "It runs with the former one, since the new one is invalid or needs a restart. `rumormill reload --dry-run` and its log say what is wrong."

      # A store has the keys, if there is one, and then only the calls that were running have failed.
      - alert: RumormillShardsLost
        expr: increase(rumormill_shard_losses_total[10m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "A holder of the shards {{ $labels.placement }} has ended without handing its keys over."
          description: "Changes that were not saved are lost. The log of {{ $labels.instance }} names the member. If it was killed during its leave, raise the grace period of its supervisor."

      # One failed save is usual after a split, when the store refuses an old version.
      - alert: RumormillShardSavesFailing
        expr: sum without (result) (increase(rumormill_shard_saves_total{result="failed"}[2m])) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot save keys of the shards {{ $labels.placement }}."
          description: "Calls that change those keys fail. Its log has the error of the store."

      # A singleton restarts on the same node, after at most 30 s. The window also covers a task that runs for
      # some minutes before it fails, and one failure alone does not last long enough.
      - alert: RumormillSingletonFailing
        expr: increase(rumormill_singleton_failures_total[5m]) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "The singleton {{ $labels.singleton }} keeps failing on {{ $labels.instance }}."
          description: "It does not move to another member by itself. The log of that node has its error. If the fault is on that node, drain it."

  - name: rumormill-broker
    rules:
      - alert: RumormillBrokerRefusesConns
        expr: increase(rumormill_broker_conns_refused_total[10m]) > 0 or increase(rumormill_broker_accepts_failed_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "Clients cannot connect to the broker at {{ $labels.instance }}."
          description: "It has as many connections as server.max_connections allows, or no free file descriptor."

      - alert: RumormillTopicDropsMessages
        expr: sum without (reason) (increase(rumormill_topic_dropped_total{reason=~"oldest|newest"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "Subscribers of {{ $labels.topic }} at {{ $labels.instance }} miss messages."
          description: "They are slower than its publishers, and its queues are full. `rumormill topics` shows the backlog of each topic."

      - alert: RumormillDeadLettersLost
        expr: increase(rumormill_broker_dead_letters_lost_total[10m]) > 0 or increase(rumormill_topic_given_up_total[10m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} has given up messages of a queue."
          description: "No consumer has acked them, and no topic for dead letters took them."

      - alert: RumormillJobsParked
        expr: rumormill_topic_parked_jobs > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "Jobs of {{ $labels.topic }} at {{ $labels.instance }} keep failing, and are parked."
          description: "They take up room until a consumer acks them. `rumormill parked` lists, retries and removes them."

      - alert: RumormillRemovedQueueHasJobs
        expr: rumormill_topic_removed > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The queue {{ $labels.topic }} at {{ $labels.instance }} was removed, and has not ended."
          description: "It refuses new jobs. Put it back into the configuration, let consumers finish it, or run `rumormill purge`."

      - alert: RumormillBrokerMemoryFull
        expr: rumormill_broker_memory_bytes / rumormill_broker_memory_limit_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The broker at {{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory for messages."
          description: "At the limit it refuses messages. Its subscribers are too slow, or have stopped acking."

      - alert: RumormillUplinkDown
        expr: rumormill_uplink_configured - rumormill_uplink_attached > 0
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "The broker at {{ $labels.instance }} is not attached to its hub."
          description: "Its messages stay local, and its clients cannot use JetStream. `rumormill status` and its log have the reason."
