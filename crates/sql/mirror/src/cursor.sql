CREATE TABLE kanjo_mirror.cursor (
    format integer PRIMARY KEY,
    revision bigint NOT NULL DEFAULT 0,
    chain text NOT NULL,
    timeline bigint NOT NULL,
    partitioning text NOT NULL,
    reader text,
    height bigint NOT NULL,
    header_hash text NOT NULL,
    snapshot_page bigint,
    snapshot_height bigint,
    history_from bigint NOT NULL DEFAULT 0,
    history_hash text NOT NULL,
    is_backfilling boolean NOT NULL DEFAULT false,
    ledger_height bigint NOT NULL,
    as_of timestamptz,
    problem text
);

CREATE TABLE kanjo_mirror.records (
    kanjo_key bytea NOT NULL,
    kind smallint NOT NULL,
    height bigint NOT NULL,
    position bigint NOT NULL,
    record_hash text NOT NULL,
    lease_tag bigint,
    record bytea,
    PRIMARY KEY (kind, kanjo_key)
);
CREATE INDEX ON kanjo_mirror.records (lease_tag, kanjo_key) WHERE lease_tag IS NOT NULL;
CREATE INDEX ON kanjo_mirror.records (height) WHERE record IS NULL;

CREATE TABLE kanjo_mirror.user_tables (
    relation bigint PRIMARY KEY,
    ledger_name text NOT NULL,
    mirror_name text,
    problem text,
    reader text,
    enum_types bigint[] NOT NULL,
    labels_digest text NOT NULL,
    record bytea NOT NULL
);

CREATE TABLE kanjo_mirror.rejected_rows (
    kanjo_key bytea PRIMARY KEY,
    relation bigint NOT NULL,
    problem text NOT NULL
);

CREATE TABLE kanjo_mirror.withheld_tables (
    relation bigint PRIMARY KEY,
    readers text[] NOT NULL,
    problem text,
    retry_at timestamptz NOT NULL,
    since_transaction xid8 NOT NULL
);
