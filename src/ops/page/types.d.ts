// The responses of /overview (src/ops/overview.rs) and of the event search, as far as the page uses them.

type Optional = number | null | undefined;
type Tone = "good" | "idle" | "wait" | "bad";
type Child = Node | string;

/** A part of a message. A command is code that is worth copying. */
type MessagePart = [kind: "text" | "code" | "command", text: string];

interface Overview {
  version: string;
  now: number;
  up_seconds: number;
  connectors: Connector[];
  /** The reason that a worker cannot store or start connectors. */
  worker?: { detail: string };
}

interface Connector {
  connector: string;
  state: string;
  ok: boolean;
  reason?: string;
  runbook?: string;
  severity?: "page" | "warn" | "info";
  headline: string;
  state_label: string;
  tone: Tone;
  notes: string[];
  runbooks: string[];
  runbook_titles: Record<string, string>;
  since: number;
  source: string;
  target: string;
  slot_name: string;
  slot: Slot | null;
  slot_missing: boolean;
  problems: { cause: string; runbook: string; has_blocker?: true }[];
  blockers: Blocker[];
  gaps: unknown[];
  tables: PolledTable[];
  capture: { age_seconds: number; lag_seconds: number; retention_seconds: Optional } | null;
  binlog: { lag_seconds: number; retention_seconds: Optional; headroom_seconds: Optional } | null;
  delay_seconds: Optional;
  backlog_trend: "shrinking" | "growing" | "unchanged" | null;
  events: number;
  topics: { topic: string; events: number }[];
  further_topics: number;
  seconds_since_last_event: Optional;
  in_flight_events: number;
  in_flight_events_limit: number;
  oldest_unacknowledged_seconds: number;
  confirmed_lsn: string | null;
  last_error: { first: number; last: number; times: number; error: string } | null;
  interruptions: { begin: number; seconds: number; now: boolean; cause: string }[];
  trend: Point[];
}

interface Blocker {
  id: string;
  table: string;
  /** Empty for RabbitMQ's default exchange. */
  destination: string | null;
  cause: string;
  since: number;
  reason: string;
  command: string;
}

interface Slot {
  seen_seconds_ago: number;
  is_old: boolean;
  active: boolean;
  wal_status: string | null;
  invalidation_reason: string | null;
  retained_wal_bytes: Optional;
  confirmed_lag_bytes: Optional;
  safe_wal_bytes: Optional;
  wal_limit_bytes: Optional;
  read_by: string | null;
  confirmed_lsn: string | null;
}

interface PolledTable {
  table: string;
  pending_rows: number;
  dead_rows: number;
  oldest_pending_seconds: number;
  seen_seconds_ago: Optional;
}

interface Point {
  at: number;
  events_per_second: number;
  latency_mean_ms: Optional;
  latency_max_ms: Optional;
  retained_wal_bytes: Optional;
  confirmed_lag_bytes: Optional;
}

interface SearchAnswer {
  events: FoundEvent[];
  failure?: string;
}

interface FoundEvent {
  id: string;
  state: string;
  topic: string | null;
  partition: Optional;
  offset: Optional;
  delivered: Optional;
}
