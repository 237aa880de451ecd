-- Searches through indexes, for each kind of key and bound.
! DROP TABLE IF EXISTS ix_line, ix_t;
! CREATE TABLE ix_t (ref varchar(40) PRIMARY KEY, n smallint UNIQUE, x numeric, c char(3), day date, at timestamptz, f real, j jsonb, tags int[]);
! CREATE TABLE ix_line (ref varchar(40) REFERENCES ix_t, no int, qty int, PRIMARY KEY (ref, no));
! CREATE INDEX ON ix_t (x, day);
! CREATE INDEX ON ix_t (c);
! CREATE INDEX ON ix_t (day DESC);
! CREATE INDEX ON ix_t (at);
! CREATE INDEX ON ix_t (f);
! CREATE INDEX ON ix_t (j);
! CREATE INDEX ON ix_t (tags);
! INSERT INTO ix_t SELECT 'INVOICE-2026-' || (100 + g * 7 % 40), nullif(g, 5), nullif(g % 6, 0) * -1.5 + 3, chr(97 + g % 3), date '2026-01-01' + nullif(g % 9, 4), timestamptz '2026-01-01 12:00+00' + g * interval '6 hours', g % 4 * 0.1, jsonb_build_object('a', g % 2 + 0.0), ARRAY[g % 2, nullif(g % 3, 0)] FROM generate_series(1, 40) g;
! INSERT INTO ix_line SELECT ref, no, n * no FROM ix_t, generate_series(-1, 2) no WHERE n < 4;
-- # equality
SELECT n FROM ix_t WHERE ref = 'INVOICE-2026-107';
SELECT ref FROM ix_t WHERE n = 100000 OR n = 3 OR n = NULL ORDER BY 1;
SELECT ref FROM ix_t WHERE n IN (3, 3, 9, NULL, 70000) ORDER BY n DESC;
SELECT count(*) FROM ix_t WHERE n = ANY (NULL::int[]);
SELECT ref FROM ix_t WHERE n IN (SELECT qty FROM ix_line) ORDER BY 1;
SELECT n FROM ix_t WHERE x = 1.500 AND day IN ('2026-01-02', '2026-01-08') ORDER BY 1;
SELECT n FROM ix_t WHERE (x, day) IN ((0, '2026-01-03'), (-3, '2026-01-02')) ORDER BY 1;
SELECT count(*) FROM ix_t WHERE c = 'a     ';
SELECT count(*) FILTER (WHERE true) FROM ix_t WHERE f = 0.1::real OR f = '-0';
SELECT count(*) FROM ix_t WHERE f = 0.1::float8;
SELECT count(*) FROM ix_t WHERE j = '{"a": 1}';
SELECT count(*) FROM ix_t WHERE tags = '{1,NULL}';
SELECT count(*) FROM ix_t WHERE tags = '[0:1]={1,NULL}';
-- # ranges
SELECT n FROM ix_t WHERE ref > 'INVOICE-2026-11' AND ref <= 'INVOICE-2026-113' ORDER BY ref;
SELECT n FROM ix_t WHERE n > 37 AND n < 100000 ORDER BY 1;
SELECT n FROM ix_t WHERE 3 > n AND n > NULL;
SELECT n FROM ix_t WHERE x > -1.5 AND x < 1.5 ORDER BY 1;
SELECT count(*) FROM ix_t WHERE x < 'NaN' AND x >= '-Infinity';
SELECT count(*) FROM ix_t WHERE x < 1e20000;
SELECT n FROM ix_t WHERE x = 0 AND day >= '2026-01-06' ORDER BY 1;
SELECT n FROM ix_t WHERE day > timestamp '2026-01-08 00:00:01' ORDER BY 1;
SELECT n FROM ix_t WHERE day < timestamptz '2026-01-01 00:00:01+00' ORDER BY 1;
SELECT count(*) FROM ix_t WHERE day = timestamp '2026-01-02 10:00';
SET TIME ZONE 'Asia/Tokyo' ;; SELECT n FROM ix_t WHERE at >= date '2026-01-03' AND at < timestamp '2026-01-04' ORDER BY 1;
SELECT count(*) FROM ix_t WHERE at < 'infinity' AND day > '-infinity';
SELECT count(*) FROM ix_t WHERE tags > '{1}';
SELECT ref, no FROM ix_line WHERE ref = 'INVOICE-2026-114' AND no >= 0 ORDER BY no DESC;
-- # order
SELECT ref FROM ix_t ORDER BY ref DESC LIMIT 12;
SELECT n FROM ix_t ORDER BY n DESC LIMIT 3;
SELECT n FROM ix_t ORDER BY n DESC NULLS LAST LIMIT 3;
SELECT x, day FROM ix_t ORDER BY x, day LIMIT 15 OFFSET 25;
SELECT x, day FROM ix_t WHERE x IN (0, -3) ORDER BY x DESC, day DESC;
SELECT x, day FROM ix_t WHERE x IN (0, -3) ORDER BY day, x LIMIT 5;
SELECT x, day FROM ix_t ORDER BY x, day DESC LIMIT 5;
SELECT (SELECT max(n) FROM ix_t), (SELECT min(day) FROM ix_t WHERE x = 0), (SELECT max(ref) FROM ix_t), (SELECT min(n) FROM ix_t WHERE n > 99);
SELECT t.ref, l.no FROM ix_t t JOIN ix_line l USING (ref) ORDER BY t.ref, l.no DESC LIMIT 6;
-- # own writes
BEGIN ;; UPDATE ix_t SET n = n + 100 WHERE n < 4 ;; DELETE FROM ix_t WHERE n = 40 ;; INSERT INTO ix_t (ref, n) VALUES ('A', 50) ;; SELECT n FROM ix_t WHERE n > 36 OR false ORDER BY n DESC LIMIT 6;
BEGIN ;; UPDATE ix_t SET n = n + 50 WHERE n > 0 ;; SELECT min(n), max(n), count(n) FROM ix_t WHERE n > 0;
BEGIN ;; ALTER TABLE ix_t ADD COLUMN added int DEFAULT 1 ;; CREATE INDEX ON ix_t (added) ;; SELECT count(*) FROM ix_t WHERE added = 1;
BEGIN ;; ALTER TABLE ix_t ADD COLUMN added int DEFAULT 2 ;; CREATE INDEX ON ix_t (added) ;; SELECT count(*) FROM ix_t WHERE added = 2;
BEGIN ;; ALTER TABLE ix_t ALTER n TYPE text ;; SELECT n FROM ix_t WHERE n >= '38' ORDER BY n LIMIT 4;
