CREATE SCHEMA kanjo_mirror;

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

CREATE VIEW kanjo_mirror.status AS
SELECT chain,
       timeline,
       CASE WHEN snapshot_height IS NOT NULL THEN 'snapshot'
            WHEN is_backfilling THEN 'backfill'
            ELSE 'following' END AS phase,
       CASE WHEN snapshot_height IS NULL THEN height END AS height,
       CASE WHEN snapshot_height IS NULL THEN header_hash END AS header_hash,
       CASE WHEN snapshot_height IS NULL THEN history_from END AS history_from,
       ledger_height,
       as_of,
       greatest(clock_timestamp(), as_of) - as_of AS lag,
       EXISTS (SELECT FROM pg_locks l JOIN pg_database d ON d.oid = l.database
               WHERE d.datname = current_database() AND l.locktype = 'advisory' AND l.granted
                 AND (l.classid, l.objid, l.objsubid) = (1801547370, 1, 2)) AS is_running,
       problem,
       (SELECT count(problem) FROM kanjo_mirror.user_tables) AS rejected_tables,
       (SELECT count(*) FROM kanjo_mirror.rejected_rows) AS rejected_rows
FROM kanjo_mirror.cursor;
