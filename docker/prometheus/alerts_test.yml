# Unit tests for alerts.yml, with firing and non-firing cases for each alert.
# Run with: promtool test rules alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: "OutboxdDown fires"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x5 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDown",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdDown",alertstate="firing",severity="page",job="outboxd"}'
            value: 1
  - name: "OutboxdDown does not fire: process is responding"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x25'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDown",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  # Replicas are lost at 6m, so 8m is the first evaluation in which an alert can fire.
  - name: "OutboxdReplicaDown fires, and nothing pages: a dead standby"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 stale'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown fires, and nothing pages: a dead active replica"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 1x6'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 0x6'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown fires, and nothing pages: a deleted pod or a scale-down"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 1x6'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 0x6'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown fires, and nothing pages: the second replica has never come up"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '0x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown fires, and nothing pages: the other replica takes a snapshot"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x12'}
      - {series: 'outboxd_snapshot_running{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 stale'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown fires, and nothing pages: a worker had deleted a connector"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="old"}', values: '1x2 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="old"}', values: '0x2 stale'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdReplicaDown does not fire, nor does a page: a rollout that renames the connector"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x4 0 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x4 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x4 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '_x3 0 1x8'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="new"}', values: '_x4 0 1x7'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="new"}', values: '_x4 1 0x7'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples: []
  - name: "OutboxdDown fires: both replicas are dead"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x5 stale'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
  - name: "OutboxdDown fires: the survivor stays on standby"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x12'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdDown fires: the survivor of a deleted pod stays on standby"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x12'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdDown fires: the survivor of a polled table is ready, but on standby"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '1x12'}
      - {series: 'outboxd_problem{job="outboxd",namespace="prod",instance="b",connector="claims",cause="standby"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdDown fires: the survivor cannot deliver one connector, and lacks another"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="orders"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="orders"}', values: '0x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="fine"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="fine"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="prod",instance="b"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="claims"}', values: '0x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="b",connector="fine"}', values: '0x5 1x6'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="b",connector="fine"}', values: '1x5 0x6'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="orders"}', value: 1}
          - {labels: '{alertname="OutboxdReplicaDown",namespace="prod"}', value: 1}
  - name: "OutboxdDown fires: staging is up in other namespaces, jobs and environments"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 0x6'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="staging",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="staging",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'up{job="staging",namespace="prod",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="staging",namespace="prod",instance="a",connector="claims"}', values: '1x12'}
      - {series: 'up{job="outboxd",namespace="prod",env="staging",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",env="staging",instance="a",connector="claims"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod",connector="claims"}', value: 1}
  - name: "OutboxdDown fires: production's pods are deleted beside staging"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '1x5 stale'}
      - {series: 'outboxd_ready{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '1x5 stale'}
      - {series: 'outboxd_standby{job="outboxd",namespace="prod",instance="a",connector="claims"}', values: '0x5 stale'}
      - {series: 'up{job="outboxd",namespace="staging",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="staging",instance="a",connector="claims"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod"}', value: 1}
  - name: "OutboxdDown fires: production has never come up beside staging"
    interval: 1m
    input_series:
      - {series: 'up{job="outboxd",namespace="prod",instance="a"}', values: '0x12'}
      - {series: 'up{job="outboxd",namespace="staging",instance="a"}', values: '1x12'}
      - {series: 'outboxd_ready{job="outboxd",namespace="staging",instance="a",connector="claims"}', values: '1x12'}
    promql_expr_test:
      - expr: group by (alertname, namespace, connector) (ALERTS{alertname=~".*Down",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{alertname="OutboxdDown",namespace="prod"}', value: 1}
  - name: "OutboxdLatencyHigh fires: a busy staging does not dilute production"
    interval: 1m
    input_series:
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="prod",le="1"}', values: '0+0x8'}
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="prod",le="10"}', values: '0+1x8'}
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="prod",le="+Inf"}', values: '0+1x8'}
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="staging",le="1"}', values: '0+9000x8'}
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="staging",le="10"}', values: '0+9000x8'}
      - {series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",namespace="staging",le="+Inf"}', values: '0+9000x8'}
    promql_expr_test:
      - expr: group by (namespace) (ALERTS{alertname="OutboxdLatencyHigh",alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - {labels: '{namespace="prod"}', value: 1}
  - name: "OutboxdSlotUnread fires without outboxd"
    interval: 1m
    input_series:
      - {series: 'pg_replication_slots_pg_wal_lsn_diff{slot_name="claims",database="shop"}', values: '6442450944x10'}
      - {series: 'pg_replication_slots_active{slot_name="claims",database="shop"}', values: '0x10'}
    promql_expr_test:
      - expr: group by (slot_name) (ALERTS{alertname="OutboxdSlotUnread",alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - {labels: '{slot_name="claims"}', value: 1}
  - name: "OutboxdSlotUnread does not fire: the slot is active, small or physical"
    interval: 1m
    input_series:
      - {series: 'pg_replication_slots_pg_wal_lsn_diff{slot_name="claims",database="shop"}', values: '6442450944x10'}
      - {series: 'pg_replication_slots_active{slot_name="claims",database="shop"}', values: '1x10'}
      - {series: 'pg_replication_slots_pg_wal_lsn_diff{slot_name="orders",database="shop"}', values: '1000x10'}
      - {series: 'pg_replication_slots_pg_wal_lsn_diff{slot_name="standby"}', values: '6442450944x10'}
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotUnread"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdNotReady fires"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims"}'
        values: '1x5 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNotReady",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdNotReady does not fire: briefly not ready"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims"}'
        values: '1x5 0x3 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNotReady does not fire: standby instance"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_standby{connector="claims"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNotReady does not fire: snapshot"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_problem{connector="claims",cause="starting",severity="info",runbook="README"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdSlotInactive does not fire: snapshot"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_snapshot_running{connector="claims"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotInactive",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNeedsAction does not fire, nor does any other page: a table is awaited"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims"}'
        values: '20000000x20'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_problem{connector="claims",cause="table_awaited",severity="warn",runbook="poison-event#a-table-is-unusable"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{severity="page",connector="claims",alertstate="firing"}
        eval_time: 9m
        exp_samples: []
  - name: "OutboxdNeedsAction fires"
    interval: 1m
    input_series:
      - series: 'outboxd_problem{connector="claims",cause="table_missing"}'
        values: '0x10 1x10'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNeedsAction",alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNeedsAction",alertstate="firing",severity="page",connector="claims",cause="table_missing"}'
            value: 1
  - name: "OutboxdSlotInactive fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotInactive",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSlotInactive",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdSlotInactive does not fire: unknown, then active"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_active{connector="claims"}'
        values: 'NaN NaN 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotInactive",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdSlotAbandoned fires"
    interval: 1m
    input_series:
      - series: 'outboxd_abandoned_slot_retained_wal_bytes{connector="claims",slot="s"}'
        values: '1000x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotAbandoned",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSlotAbandoned",alertstate="firing",severity="page",connector="claims",slot="s"}'
            value: 1
  - name: "OutboxdSlotAbandoned does not fire: dropped in time"
    interval: 1m
    input_series:
      - series: 'outboxd_abandoned_slot_retained_wal_bytes{connector="claims",slot="s"}'
        values: '1000x2 stale'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotAbandoned",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdWorkerNotReady fires"
    interval: 1m
    input_series:
      - series: 'outboxd_worker_ready'
        values: '0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdWorkerNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdWorkerNotReady",alertstate="firing",severity="page"}'
            value: 1
  - name: "OutboxdWorkerNotReady does not fire: started"
    interval: 1m
    input_series:
      - series: 'outboxd_worker_ready'
        values: '0 0 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdWorkerNotReady",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdRetainedWalHigh fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims"}'
        values: '6442450944+100000000x60'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRetainedWalHigh",alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdRetainedWalHigh",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdRetainedWalHigh does not fire: high but decreasing"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims"}'
        values: '9663676416-100000000x60'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRetainedWalHigh",alertstate="firing"}
        eval_time: 50m
        exp_samples: []
  - name: "OutboxdSafeWalLow fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_safe_wal_size_bytes{connector="claims"}'
        values: '1073741824x20'
      - series: 'outboxd_slot_wal_limit_bytes{connector="claims"}'
        values: '53687091200x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdSafeWalLow does not fire: no limit is set"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_safe_wal_size_bytes{connector="claims"}'
        values: 'NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdSafeWalLow does not fire: half of a small limit is left"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_safe_wal_size_bytes{connector="claims"}'
        values: '536870912x20'
      - series: 'outboxd_slot_wal_limit_bytes{connector="claims"}'
        values: '1073741824x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdSlotLost does not fire: snapshot"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_missing{connector="claims"}'
        values: '1x20'
      - series: 'outboxd_snapshot_running{connector="claims"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotLost",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdSlotLost fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_wal_status{connector="claims",status="lost"}'
        values: '0 0 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotLost",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSlotLost",alertstate="firing",severity="page",connector="claims",status="lost"}'
            value: 1
  - name: "OutboxdSlotLost does not fire: created on first start"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_wal_status{connector="claims",status="lost"}'
        values: '0x20'
      - series: 'outboxd_slot_missing{connector="claims"}'
        values: '1 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotLost",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNeedsAttention fires"
    interval: 1m
    input_series:
      - series: 'outboxd_problem{connector="claims",cause="default_mark",severity="warn",runbook="behind#polling-is-lagging"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNeedsAttention",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNeedsAttention",alertstate="firing",severity="warn",connector="claims",cause="default_mark",runbook="behind#polling-is-lagging"}'
            value: 1
  - name: "OutboxdNeedsAttention does not fire: the cause has its own alert"
    interval: 1m
    input_series:
      - series: 'outboxd_problem{connector="claims",cause="default_mark",severity="warn",runbook="behind#polling-is-lagging"}'
        values: '0x20'
      - series: 'outboxd_problem{connector="claims",cause="rows_dead",severity="warn",runbook="poison-event#dead-rows"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNeedsAttention",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdLagHigh fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims"}'
        values: '2147483648x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdLagHigh",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdLagHigh",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdLagHigh does not fire: brief broker outage"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims"}'
        values: '1000x20'
      - series: 'outboxd_oldest_unacknowledged_age_seconds{connector="claims"}'
        values: '0x5 70x3 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdLagHigh",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNotReady fires: replicas take turns without progress"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: "0x9"
      - series: 'outboxd_standby{connector="claims",instance="a"}'
        values: "0 1 0 1 0 1 0 1 0 1"
      - series: 'outboxd_reconnects_total{connector="claims",instance="a"}'
        values: "1 1 2 2 3 3 4 4 5 5"
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: "0x9"
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing",instance="a"}
        eval_time: 9m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNotReady",alertstate="firing",severity="page",connector="claims",instance="a"}'
            value: 1
  - name: "OutboxdNotReady does not fire: the other replica delivers in its turns"
    interval: 1m
    input_series:
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: "0x9"
      - series: 'outboxd_standby{connector="claims",instance="a"}'
        values: "0 1 0 1 0 1 0 1 0 1"
      - series: 'outboxd_reconnects_total{connector="claims",instance="a"}'
        values: "1 1 2 2 3 3 4 4 5 5"
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: "0 1 0 1 0 1 0 1 0 1"
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNotReady",alertstate="firing",instance="a"}
        eval_time: 9m
        exp_samples: []
  - name: "OutboxdNoProgress fires"
    interval: 1m
    input_series:
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims"}'
        values: '33554432x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNoProgress",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNoProgress",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdNoProgress does not fire: an idle database"
    interval: 1m
    input_series:
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims"}'
        values: '0x20'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims"}'
        values: '4096x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNoProgress",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdPublishErrors fires"
    interval: 1m
    input_series:
      - series: 'outboxd_errors_total{connector="claims",class="rewind"}'
        values: '0+2x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPublishErrors",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdPublishErrors",alertstate="firing",severity="warn",connector="claims",class="rewind"}'
            value: 1
  - name: "OutboxdPublishErrors does not fire: one interruption"
    interval: 1m
    input_series:
      - series: 'outboxd_errors_total{connector="claims",class="rewind"}'
        values: '0 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPublishErrors",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "A polled table that cannot be counted warns"
    interval: 1m
    input_series:
      - series: 'outboxd_problem{connector="claims",cause="check_failing",severity="warn"}'
        values: '1x10'
    promql_expr_test:
      - expr: count(ALERTS{alertname="OutboxdCheckFailing",alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{}'
            value: 1
  - name: "No alert follows a switchover"
    interval: 30s
    input_series:
      - series: 'outboxd_errors_total{connector="claims",class="retry"}'
        values: '0x10 6 12x40'
      - series: 'outboxd_errors_total{connector="claims",class="fatal"}'
        values: '0x10 1 2x40'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="2"}'
        values: '0+30x10 300x2 330+30x40'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="60"}'
        values: '0+30x54'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="+Inf"}'
        values: '0+30x54'
    promql_expr_test:
      - expr: count_over_time(ALERTS{connector="claims",alertstate="firing"}[25m])
        eval_time: 25m
        exp_samples: []
  - name: "Alerts end within two minutes of their cause"
    interval: 1m
    input_series:
      - series: 'outboxd_errors_total{connector="claims",class="retry"}'
        values: '0+20x20 400x10'
      - series: 'outboxd_broker_throttle_seconds{connector="claims"}'
        values: '5x20 0x10'
      - series: 'outboxd_throttled_requests_total{connector="claims"}'
        values: '0+600x20 12000x10'
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims"}'
        values: '0+200000000x20 0x10'
    promql_expr_test:
      - expr: count(ALERTS{connector="claims",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{}'
            value: 4
      - expr: ALERTS{connector="claims"}
        eval_time: 23m
        exp_samples: []
  - name: "OutboxdPoisonEvent fires"
    interval: 1m
    input_series:
      - series: 'outboxd_poison_events_total{connector="claims"}'
        values: '0x5 1x20'
      - series: 'outboxd_problem{connector="claims",cause="event_rejected",severity="page",runbook="poison-event"}'
        values: '0x5 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPoisonEvent",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdPoisonEvent",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdPoisonEvent does not fire: no recent increase"
    interval: 1m
    input_series:
      - series: 'outboxd_poison_events_total{connector="claims"}'
        values: '3x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPoisonEvent",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdPoisonEvent does not fire: the event was skipped, or is a dead row"
    interval: 1m
    input_series:
      - series: 'outboxd_poison_events_total{connector="claims"}'
        values: '0x5 1x20'
      - series: 'outboxd_problem{connector="claims",cause="event_rejected",severity="page",runbook="poison-event"}'
        values: '0x5 1 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPoisonEvent",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdDeadLetters fires"
    interval: 1m
    input_series:
      - series: 'outboxd_dead_letters_total{connector="claims"}'
        values: '0x5 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDeadLetters",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdDeadLetters",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdDeadLetters does not fire: no recent increase"
    interval: 1m
    input_series:
      - series: 'outboxd_dead_letters_total{connector="claims"}'
        values: '3x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDeadLetters",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdSlotUnobserved fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_observed_timestamp_seconds{connector="claims"}'
        values: '0+60x3 180x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotUnobserved",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSlotUnobserved",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdSlotUnobserved does not fire: observed continuously"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_observed_timestamp_seconds{connector="claims"}'
        values: '0+60x25'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotUnobserved",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdDown fires: target is absent"
    interval: 1m
    input_series:
      - series: 'up{job="other"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDown",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdDown",alertstate="firing",severity="page",job="outboxd"}'
            value: 1
  - name: "OutboxdSafeWalLow fires: the next checkpoint may remove required WAL"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_wal_status{connector="claims",status="unreserved"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSafeWalLow",alertstate="firing",severity="page",connector="claims",status="unreserved"}'
            value: 1
  - name: "OutboxdSlotLost fires: dropped"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_missing{connector="claims"}'
        values: '0 0 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdSlotLost",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdSlotLost",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdLagHigh fires: broker is unavailable"
    interval: 1m
    input_series:
      - series: 'outboxd_oldest_unacknowledged_age_seconds{connector="claims"}'
        values: '0+60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdLagHigh",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdLagHigh",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdPublishErrors fires: fatal"
    interval: 1m
    input_series:
      - series: 'outboxd_errors_total{connector="claims",class="fatal"}'
        values: '0x3 1+2x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPublishErrors",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdPublishErrors",alertstate="firing",severity="warn",connector="claims",class="fatal"}'
            value: 1
  - name: "OutboxdRetainedWalGrowing fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims"}'
        values: '0+100000000x90'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRetainedWalGrowing",alertstate="firing"}
        eval_time: 80m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdRetainedWalGrowing",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdRetainedWalGrowing does not fire: slow growth"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims"}'
        values: '0+1000000x90'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRetainedWalGrowing",alertstate="firing"}
        eval_time: 80m
        exp_samples: []
  - name: "OutboxdLatencyHigh fires"
    interval: 1m
    input_series:
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="2"}'
        values: '0x30'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="5"}'
        values: '0+60x30'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="+Inf"}'
        values: '0+60x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdLatencyHigh",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdLatencyHigh",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdLatencyHigh does not fire: low latency"
    interval: 1m
    input_series:
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="2"}'
        values: '0+60x30'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="5"}'
        values: '0+60x30'
      - series: 'outboxd_commit_to_acknowledged_seconds_bucket{connector="claims",le="+Inf"}'
        values: '0+60x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdLatencyHigh",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdPaused fires"
    interval: 1m
    input_series:
      - series: 'outboxd_paused{connector="claims"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPaused",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdPaused",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdPaused does not fire: a short pause"
    interval: 1m
    input_series:
      - series: 'outboxd_paused{connector="claims"}'
        values: '1x5 0x25'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdPaused",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdTwoReaders fires"
    interval: 1m
    input_series:
      - series: 'outboxd_streaming{connector="claims"}'
        values: '0x30'
      - series: 'outboxd_paused{connector="claims"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTwoReaders",alertstate="firing"}
        eval_time: 25m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdTwoReaders",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdTwoReaders does not fire: this instance is streaming"
    interval: 1m
    input_series:
      - series: 'outboxd_streaming{connector="claims"}'
        values: '1x30'
      - series: 'outboxd_paused{connector="claims"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTwoReaders",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdTwoReaders does not fire: standby instance"
    interval: 1m
    input_series:
      - series: 'outboxd_streaming{connector="claims"}'
        values: '0x30'
      - series: 'outboxd_paused{connector="claims"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '1x30'
      - series: 'outboxd_standby{connector="claims"}'
        values: '1x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTwoReaders",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdTwoReaders does not fire: PostgreSQL is unavailable"
    interval: 1m
    input_series:
      - series: 'outboxd_streaming{connector="claims"}'
        values: '1x5 0x30'
      - series: 'outboxd_paused{connector="claims"}'
        values: '0x35'
      - series: 'outboxd_slot_active{connector="claims"}'
        values: '1x6 NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN NaN'
      - series: 'outboxd_standby{connector="claims"}'
        values: '0x35'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTwoReaders",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdBrokerThrottles fires"
    interval: 1m
    input_series:
      - series: 'outboxd_broker_throttle_seconds{connector="claims",broker="b:1/1"}'
        values: '0.5x40'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdBrokerThrottles",alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdBrokerThrottles",alertstate="firing",severity="warn",connector="claims",broker="b:1/1"}'
            value: 1
  - name: "OutboxdBrokerThrottles does not fire: throttled once"
    interval: 1m
    input_series:
      - series: 'outboxd_broker_throttle_seconds{connector="claims",broker="b:1/1"}'
        values: '0x20 0.3 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdBrokerThrottles",alertstate="firing"}
        eval_time: 35m
        exp_samples: []
  - name: "OutboxdRequestUnitsShort fires"
    interval: 1m
    input_series:
      - series: 'outboxd_throttled_requests_total{connector="orders"}'
        values: '0+180x40'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRequestUnitsShort",alertstate="firing"}
        eval_time: 35m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdRequestUnitsShort",alertstate="firing",severity="warn",connector="orders"}'
            value: 1
  - name: "OutboxdRequestUnitsShort does not fire: a short peak"
    interval: 1m
    input_series:
      - series: 'outboxd_throttled_requests_total{connector="orders"}'
        values: '0x20 300x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRequestUnitsShort",alertstate="firing"}
        eval_time: 35m
        exp_samples: []
  - name: "OutboxdCatalogXminHeld fires"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_catalog_xmin_age{connector="claims"}'
        values: '600000000x60'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCatalogXminHeld",alertstate="firing"}
        eval_time: 55m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdCatalogXminHeld",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdCatalogXminHeld does not fire: recent xmin"
    interval: 1m
    input_series:
      - series: 'outboxd_slot_catalog_xmin_age{connector="claims"}'
        values: '1000x60'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCatalogXminHeld",alertstate="firing"}
        eval_time: 55m
        exp_samples: []
  - name: "OutboxdTokenExpiring fires"
    interval: 1m
    input_series:
      - series: 'outboxd_token_expiry_timestamp_seconds{connector="claims",for="kafka"}'
        values: '1200x30'
      - series: 'outboxd_token_renewal_overdue{connector="claims",for="kafka"}'
        values: '0x16 1x13'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTokenExpiring",alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdTokenExpiring",alertstate="firing",severity="page",connector="claims",for="kafka"}'
            value: 1
  - name: "OutboxdTokenExpiring does not fire: one-minute tokens are renewed"
    interval: 1m
    input_series:
      - series: 'outboxd_token_expiry_timestamp_seconds{connector="claims",for="kafka"}'
        values: '30+60x30'
      - series: 'outboxd_token_renewal_overdue{connector="claims",for="kafka"}'
        values: '0x30'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdTokenExpiring",alertstate="firing"}
        eval_time: 22m
        exp_samples: []
  - name: "OutboxdCrashLoop fires"
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="outboxd"}'
        values: '0+60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCrashLoop",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdCrashLoop",alertstate="firing",severity="page",job="outboxd"}'
            value: 1
  - name: "OutboxdCrashLoop does not fire: one restart"
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="outboxd"}'
        values: '0x10 600x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCrashLoop",alertstate="firing"}
        eval_time: 25m
        exp_samples: []
  - name: "OutboxdCrashLoop does not fire: a deployment and its rollbacks"
    interval: 1m
    input_series:
      - series: 'process_start_time_seconds{job="outboxd"}'
        values: '0x2 60+60x4 300x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCrashLoop",alertstate="firing"}
        eval_time: 14m
        exp_samples: []
  - name: "OutboxdEventsLate fires"
    interval: 1m
    input_series:
      - series: 'outboxd_delay_seconds{connector="claims"}'
        values: '300x5'
      - series: 'outboxd_backlog_trend{connector="claims"}'
        values: '-1x5'
    alert_rule_test:
      - alertname: OutboxdEventsLate
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, connector: claims}
            exp_annotations:
              runbook_url: docs/runbooks/behind.md
              summary: Events from connector claims are 5m 0s late. The backlog is shrinking.
              meaning: >-
                outboxd is not delivering the events in the database's log, or not fast enough. They stay
                in the log for as long as the server retains it.
              action: Run outboxd status FILE for the delay, the rate and any cause.
  - name: "OutboxdEventsLate does not fire: a brief delay, a standby, a polled table"
    interval: 1m
    input_series:
      - series: 'outboxd_delay_seconds{connector="claims"}'
        values: '0 0 0 90 0'
      - series: 'outboxd_delay_seconds{connector="standby"}'
        values: 'NaN NaN NaN NaN NaN'
      - series: 'outboxd_delay_seconds{connector="polled"}'
        values: '300x5'
      - series: 'outbox_lag_seconds{connector="polled",table="public.outbox"}'
        values: '300x5'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdEventsLate",alertstate="firing"}
        eval_time: 3m
        exp_samples: []
  - name: "OutboxdRowsWait fires"
    interval: 1m
    input_series:
      - series: 'outbox_lag_seconds{connector="claims",table="public.outbox"}'
        values: '0+60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRowsWait",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdRowsWait",alertstate="firing",severity="page",connector="claims",table="public.outbox"}'
            value: 1
  - name: "OutboxdRowsWait does not fire: brief lag"
    interval: 1m
    input_series:
      - series: 'outbox_lag_seconds{connector="claims",table="public.outbox"}'
        values: '0x5 90 0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdRowsWait",alertstate="firing"}
        eval_time: 6m
        exp_samples: []
  - name: "OutboxdDeadRows fires"
    interval: 1m
    input_series:
      - series: 'outboxd_dead_rows{connector="claims",table="public.outbox"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDeadRows",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdDeadRows",alertstate="firing",severity="warn",connector="claims",table="public.outbox"}'
            value: 1
  - name: "OutboxdDeadRows does not fire: no dead rows"
    interval: 1m
    input_series:
      - series: 'outboxd_dead_rows{connector="claims",table="public.outbox"}'
        values: '0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdDeadRows",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdStrandedRows fires"
    interval: 1m
    input_series:
      - series: 'outboxd_stranded_rows{connector="claims",table="public.outbox"}'
        values: '1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdStrandedRows",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdStrandedRows",alertstate="firing",severity="warn",connector="claims",table="public.outbox"}'
            value: 1
  - name: "OutboxdStrandedRows does not fire: no stranded rows"
    interval: 1m
    input_series:
      - series: 'outboxd_stranded_rows{connector="claims",table="public.outbox"}'
        values: '0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdStrandedRows",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdNoCleanup fires"
    interval: 1m
    input_series:
      - series: 'outboxd_last_cleanup_timestamp_seconds{connector="claims",table="public.outbox"}'
        # The test's clock starts at 0, so this is a day earlier.
        values: '-86400+0x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNoCleanup",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdNoCleanup",alertstate="firing",severity="warn",connector="claims",table="public.outbox"}'
            value: 1
  - name: "OutboxdNoCleanup does not fire: instance does not run cleanup"
    interval: 1m
    input_series:
      - series: 'outboxd_last_cleanup_timestamp_seconds{connector="claims",table="public.outbox"}'
        values: '_x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdNoCleanup",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  - name: "OutboxdCaptureStopped fires"
    interval: 1m
    input_series:
      - series: 'outboxd_capture_age_seconds{connector="claims"}'
        values: '880+60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCaptureStopped",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdCaptureStopped",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdCaptureStopped does not fire: idle database"
    interval: 1m
    input_series:
      - series: 'outboxd_capture_age_seconds{connector="claims"}'
        values: '0+60x4 0+60x4 0+60x4'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCaptureStopped",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdCaptureLate fires"
    interval: 1m
    input_series:
      - series: 'outboxd_capture_latency_seconds{connector="claims"}'
        values: '90x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCaptureLate",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdCaptureLate",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdCaptureLate does not fire: one large transaction"
    interval: 1m
    input_series:
      - series: 'outboxd_capture_latency_seconds{connector="claims"}'
        values: '5x5 90 5x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCaptureLate",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdChangesExpire fires"
    interval: 1m
    input_series:
      - series: 'outboxd_changes_lag_seconds{connector="claims"}'
        values: '7000+60x20'
      - series: 'outboxd_changes_retention_seconds{connector="claims"}'
        values: '14400x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdChangesExpire",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdChangesExpire",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdChangesExpire does not fire: well within retention"
    interval: 1m
    input_series:
      - series: 'outboxd_changes_lag_seconds{connector="claims"}'
        values: '7000+60x20'
      - series: 'outboxd_changes_retention_seconds{connector="claims"}'
        values: '259200x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdChangesExpire",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdBinlogExpires fires: half of the retention is used"
    interval: 1m
    input_series:
      - series: 'outboxd_binlog_lag_seconds{connector="claims"}'
        values: '7000+60x20'
      - series: 'outboxd_binlog_headroom_seconds{connector="claims"}'
        values: '7400-60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdBinlogExpires",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdBinlogExpires",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdBinlogExpires fires: a day behind, with unknown retention"
    interval: 1m
    input_series:
      - series: 'outboxd_binlog_lag_seconds{connector="claims"}'
        values: '86400+60x20'
      - series: 'outboxd_binlog_headroom_seconds{connector="claims"}'
        values: '_x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdBinlogExpires",alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdBinlogExpires",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdBinlogExpires does not fire: well within retention"
    interval: 1m
    input_series:
      - series: 'outboxd_binlog_lag_seconds{connector="claims"}'
        values: '7000+60x20'
      - series: 'outboxd_binlog_headroom_seconds{connector="claims"}'
        values: '252200-60x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdBinlogExpires",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdGapOpen fires: events are missing"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="missing"}'
        values: '0x5 1x20'
      - series: 'outboxd_open_gaps{connector="claims",state="unknown"}'
        values: '0x26'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdGapOpen",alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdGapOpen",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdGapOpen fires: delivery is unknown"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="missing"}'
        values: '0x26'
      - series: 'outboxd_open_gaps{connector="claims",state="unknown"}'
        values: '0x5 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdGapOpen",alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdGapOpen",alertstate="firing",severity="page",connector="claims"}'
            value: 1
  - name: "OutboxdGapOpen does not fire: gap is being checked"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="missing"}'
        values: '0x25'
      - series: 'outboxd_open_gaps{connector="claims",state="checking"}'
        values: '1x25'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdGapOpen",alertstate="firing"}
        eval_time: 10m
        exp_samples: []
  - name: "OutboxdGapUnresolved fires"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="checking"}'
        values: '0x5 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdGapUnresolved",alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdGapUnresolved",alertstate="firing",severity="warn",connector="claims",state="checking"}'
            value: 1
  - name: "OutboxdGapUnresolved fires: an unverified period warns and does not page"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="unverified"}'
        values: '0x5 1x20'
    promql_expr_test:
      - expr: ALERTS{alertname=~"OutboxdGap.*",alertstate="firing"}
        eval_time: 22m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdGapUnresolved",alertstate="firing",severity="warn",connector="claims",state="unverified"}'
            value: 1
  - name: "OutboxdGapUnresolved does not fire: audited within 15 minutes"
    interval: 1m
    input_series:
      - series: 'outboxd_open_gaps{connector="claims",state="checking"}'
        values: '0x5 1x10 0x10'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdGapUnresolved",alertstate="firing"}
        eval_time: 16m
        exp_samples: []
  - name: "OutboxdCheckFailing fires"
    interval: 1m
    input_series:
      - series: 'outboxd_check_failing{connector="claims"}'
        values: '0x5 1x20'
      - series: 'outboxd_streaming{connector="claims"}'
        values: '1x26'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCheckFailing",alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="OutboxdCheckFailing",alertstate="firing",severity="warn",connector="claims"}'
            value: 1
  - name: "OutboxdCheckFailing does not fire: brief failure"
    interval: 1m
    input_series:
      - series: 'outboxd_check_failing{connector="claims"}'
        values: '0x5 1x2 0x20'
      - series: 'outboxd_streaming{connector="claims"}'
        values: '1x28'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCheckFailing",alertstate="firing"}
        eval_time: 8m
        exp_samples: []
  - name: "OutboxdCheckFailing does not fire: not streaming"
    interval: 1m
    input_series:
      - series: 'outboxd_check_failing{connector="claims"}'
        values: '1x25'
      - series: 'outboxd_streaming{connector="claims"}'
        values: '0x25'
    promql_expr_test:
      - expr: ALERTS{alertname="OutboxdCheckFailing",alertstate="firing"}
        eval_time: 15m
        exp_samples: []
  # One incident has one page name. The instances a and b are replicas.
  - name: "A poison event silences the general pages of both replicas"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_poison_events_total{connector="claims",instance="a"}'
        values: '0+1x30'
      - series: 'outboxd_problem{connector="claims",instance="a",cause="event_rejected"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims",instance="a"}'
        values: '20000000x30'
      - series: 'outboxd_delay_seconds{connector="claims",instance="a"}'
        values: '1+60x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 1m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent"}', value: 1}
  - name: "A broker outage keeps the name of its first page"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_delay_seconds{connector="claims",instance="a"}'
        values: '1+60x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims",instance="a"}'
        values: '20000000x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 1m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="OutboxdEventsLate"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdEventsLate"}', value: 1}
  - name: "A broker outage has one page for a polled table too"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outbox_lag_seconds{connector="claims",instance="a",table="outbox"}'
        values: '1+60x30'
      - series: 'outboxd_delay_seconds{connector="claims",instance="a"}'
        values: '1+60x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 2m
        exp_samples:
          - {labels: '{alertname="OutboxdRowsWait"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdRowsWait"}', value: 1}
  - name: "A wrong password has one page, after five minutes"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims",instance="a"}'
        values: '20000000x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 4m
        exp_samples: []
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
  - name: "An inactive slot silences only the lack of progress"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_slot_active{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims",instance="a"}'
        values: '20000000x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OutboxdSlotInactive"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdSlotInactive"}', value: 1}
  - name: "A lost slot has two pages"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_last_progress_timestamp_seconds{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_confirmed_lag_bytes{connector="claims",instance="a"}'
        values: '20000000x30'
      - series: 'outboxd_slot_missing{connector="claims",instance="a"}'
        values: '1x30'
      - series: 'outboxd_open_gaps{connector="claims",instance="a",state="missing"}'
        values: '1x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdSlotLost"}', value: 1}
          - {labels: '{alertname="OutboxdGapOpen"}', value: 1}
  - name: "A general page takes over in the evaluation in which the specific one ends"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_poison_events_total{connector="claims",instance="a"}'
        values: '0+1x30'
      - series: 'outboxd_problem{connector="claims",instance="a",cause="event_rejected"}'
        values: '1x9 0x20'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="b"}'
        values: '0x30'
      - series: 'outboxd_slot_active{connector="claims",instance="b"}'
        values: '0x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
  - name: "A general page takes over from the one above it"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_delay_seconds{connector="claims",instance="a"}'
        values: '1+60x9 NaN NaN'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="OutboxdEventsLate"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 10m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
  - name: "No general page follows a recovery"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_poison_events_total{connector="claims",instance="a"}'
        values: '0+1x30'
      - series: 'outboxd_problem{connector="claims",instance="a",cause="event_rejected"}'
        values: '1x9 0x20'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x9 1x20'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 10m
        exp_samples: []
  - name: "Neither an open gap nor a pending page silences an outage"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_open_gaps{connector="claims",instance="a",state="missing"}'
        values: '1x30'
      - series: 'outboxd_slot_missing{connector="claims",instance="a"}'
        values: '0x4 1x20'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OutboxdGapOpen"}', value: 1}
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxdGapOpen"}', value: 1}
          - {labels: '{alertname="OutboxdSlotLost"}', value: 1}
  - name: "A page silences no other connector"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '1x30'
      - series: 'outboxd_poison_events_total{connector="claims",instance="a"}'
        values: '0+1x30'
      - series: 'outboxd_problem{connector="claims",instance="a",cause="event_rejected"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="orders",instance="a"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="c",cluster="other"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="c",job="other"}'
        values: '0x30'
      - series: 'outboxd_ready{connector="claims",instance="c",namespace="other"}'
        values: '0x30'
    promql_expr_test:
      - expr: group by (alertname, cluster, job, namespace, connector) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent",connector="claims"}', value: 1}
          - {labels: '{alertname="OutboxdNotReady",connector="orders"}', value: 1}
          - {labels: '{alertname="OutboxdNotReady",connector="claims",cluster="other"}', value: 1}
          - {labels: '{alertname="OutboxdNotReady",connector="claims",job="other"}', value: 1}
          - {labels: '{alertname="OutboxdNotReady",connector="claims",namespace="other"}', value: 1}
  - name: "A filling disk, a known loss and a dead process are never silenced"
    interval: 1m
    input_series:
      - series: 'up{job="outboxd"}'
        values: '0x30'
      - series: 'outboxd_poison_events_total{connector="claims",instance="a"}'
        values: '0+1x30'
      - series: 'outboxd_problem{connector="claims",instance="a",cause="event_rejected"}'
        values: '1x30'
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x30'
      - series: 'outboxd_slot_retained_wal_bytes{connector="claims",instance="a"}'
        values: '6442450944+100000000x30'
      - series: 'outboxd_slot_wal_status{connector="claims",instance="a",status="unreserved"}'
        values: '1x30'
      - series: 'outboxd_open_gaps{connector="claims",instance="a",state="missing"}'
        values: '1x30'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",severity="page"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="OutboxdPoisonEvent"}', value: 1}
          - {labels: '{alertname="OutboxdRetainedWalHigh"}', value: 1}
          - {labels: '{alertname="OutboxdSafeWalLow"}', value: 1}
          - {labels: '{alertname="OutboxdGapOpen"}', value: 1}
          - {labels: '{alertname="OutboxdDown"}', value: 1}
  - name: "Failed scrapes do not keep a general page from firing"
    interval: 10s
    input_series:
      - series: 'outboxd_ready{connector="claims",instance="a"}'
        values: '0x20 stale 0x22 stale 0x22'
    promql_expr_test:
      - expr: group by (alertname) (ALERTS{alertstate="firing",alertname="OutboxdNotReady"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
      - expr: group by (alertname) (ALERTS{alertstate="firing",alertname="OutboxdNotReady"})
        eval_time: 9m
        exp_samples:
          - {labels: '{alertname="OutboxdNotReady"}', value: 1}
