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
       coalesce(problem, (SELECT min(problem) FROM kanjo_mirror.withheld_tables)) AS problem,
       (SELECT count(*) FROM kanjo_mirror.withheld_tables) AS withheld_tables,
       (SELECT count(problem) FROM kanjo_mirror.user_tables) AS rejected_tables,
       (SELECT count(*) FROM kanjo_mirror.rejected_rows) AS rejected_rows
FROM kanjo_mirror.cursor
