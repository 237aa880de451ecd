-- Settings, transaction blocks, prepared statements, cursors and advisory locks.
! DROP TABLE IF EXISTS se_item;
! CREATE TABLE se_item (id int PRIMARY KEY, price numeric(8,2), at timestamptz);
! INSERT INTO se_item SELECT n, n * 1.25, timestamptz '2026-01-31 15:00+00' + n * interval '1 day' FROM generate_series(1, 5) n;
-- # settings
SHOW timezone;
SHOW TIME ZONE;
SHOW datestyle;
SHOW search_path;
SHOW statement_timeout;
SHOW standard_conforming_strings;
SHOW nothing;
SHOW my.nothing;
SET nothing = 1;
SET server_version = '1';
SET TIME ZONE 'asia/tokyo' ;; SHOW timezone;
SET TIME ZONE 9 ;; SELECT at, current_setting('TimeZone') FROM se_item WHERE id = 1;
SET TIME ZONE -3.5 ;; SELECT at, current_setting('TimeZone') FROM se_item WHERE id = 1;
SET TIME ZONE INTERVAL '-08:00' HOUR TO MINUTE ;; SELECT at FROM se_item WHERE id = 1;
SET timezone TO '+09:00' ;; SELECT at FROM se_item WHERE id = 1;
SET SESSION TIME ZONE 'Europe/Berlin' ;; SET TIME ZONE LOCAL ;; SHOW timezone;
SET timezone = 'Europe/Berlin' ;; RESET timezone ;; SHOW timezone;
SET timezone = 'Europe/Berlin' ;; RESET ALL ;; SHOW timezone;
SET timezone = 'Europe/Berlin' ;; DISCARD ALL ;; SHOW timezone;
SET timezone = 'Nowhere/Land';
SELECT set_config('timezone', 'Asia/Tokyo', false), at FROM se_item WHERE id = 1;
SET statement_timeout = '1.5s' ;; SHOW statement_timeout;
SET statement_timeout = 60000 ;; SHOW statement_timeout;
SET statement_timeout = '20 s' ;; SELECT setting, unit FROM pg_settings WHERE name = 'statement_timeout';
SET statement_timeout = -1;
SET statement_timeout = '1 fortnight';
SET statement_timeout = 20 ;; SELECT pg_sleep(10);
SET lock_timeout = '2h' ;; SHOW lock_timeout;
SET work_mem = '64MB' ;; SHOW work_mem;
SET application_name = 'café' ;; SHOW application_name;
SET extra_float_digits = 0 ;; SELECT 0.1::float8 + 0.2::float8;
SET extra_float_digits = -12 ;; SELECT 1 / 3::float8;
SET extra_float_digits = 4;
SET client_min_messages = WARNING ;; SHOW client_min_messages;
SET client_min_messages = loud;
SET client_encoding = 'utf-8' ;; SHOW client_encoding;
SET NAMES 'UTF8' ;; SHOW client_encoding;
SET DATESTYLE = ISO, MDY ;; SHOW DateStyle;
SET row_security = false ;; SHOW row_security;
SET row_security = maybe;
SET search_path = a, "B c", 'D', '$user' ;; SHOW search_path;
SET search_path = nowhere ;; SELECT count(*) FROM se_item;
SET search_path = nowhere, public ;; SELECT current_schema, current_schemas(true), count(*) FROM se_item;
SELECT set_config('search_path', '', false) ;; SELECT current_schema(), count(*) FROM public.se_item;
SELECT set_config('search_path', 'a b', false);
SET SCHEMA 'public' ;; SHOW search_path;
SET ROLE NONE ;; SELECT current_user = session_user, current_user = current_role, current_catalog = current_database();
SET my.tenant = Acme ;; SELECT current_setting('My.Tenant');
SET my.tenant = 1, 2;
SET my.tenant = 7 ;; RESET my.tenant ;; SHOW my.tenant;
SELECT current_setting('my.tenant', true), current_setting(NULL);
SELECT current_setting('my.tenant', false);
SELECT set_config('my..tenant', 'x', false);
SELECT set_config(NULL, 'x', false);
SET DateStyle = German; -- refused
SET DateStyle = 'ISO, DMY'; -- refused
SET IntervalStyle = sql_standard; -- refused
SET client_encoding = LATIN1; -- refused
SET bytea_output = escape; -- refused
SET standard_conforming_strings = off; -- refused
SET transform_null_equals = on; -- refused
-- # settings in transactions
BEGIN ;; SET my.a = 1 ;; ROLLBACK ;; SHOW my.a;
BEGIN ;; SET my.a = 1 ;; SET LOCAL my.a = 2 ;; SHOW my.a;
BEGIN ;; SET my.a = 1 ;; SET LOCAL my.a = 2 ;; COMMIT ;; SHOW my.a;
BEGIN ;; SET LOCAL my.a = 2 ;; SET my.a = 1 ;; COMMIT ;; SHOW my.a;
BEGIN ;; SET my.a = 1 ;; SAVEPOINT s ;; SET my.a = 2 ;; ROLLBACK TO s ;; COMMIT ;; SHOW my.a;
BEGIN ;; SAVEPOINT s ;; SET my.a = 2 ;; RELEASE s ;; COMMIT ;; SHOW my.a;
SET LOCAL timezone = 'Asia/Tokyo' ;; SHOW timezone;
SELECT set_config('my.a', '1', true) ;; SHOW my.a;
-- # transactions
COMMIT;
COMMIT AND CHAIN;
SAVEPOINT s;
RELEASE s;
ROLLBACK TO s;
START TRANSACTION ISOLATION LEVEL SERIALIZABLE, READ ONLY DEFERRABLE ;; SHOW transaction_read_only;
BEGIN WORK READ ONLY ;; COMMIT AND CHAIN ;; DELETE FROM se_item;
BEGIN READ ONLY ;; END ;; SHOW transaction_read_only;
BEGIN READ ONLY ;; SELECT 1 ;; SET TRANSACTION READ WRITE;
BEGIN READ ONLY ;; RESET ALL ;; DELETE FROM se_item;
BEGIN READ ONLY ;; SELECT id FROM se_item FOR UPDATE;
BEGIN READ ONLY ;; WITH gone AS (DELETE FROM se_item RETURNING id) SELECT count(*) FROM gone;
BEGIN READ ONLY ;; CREATE TABLE se_other (id int);
BEGIN ;; SET TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY ;; UPDATE se_item SET price = 0;
SET SESSION CHARACTERISTICS AS TRANSACTION READ ONLY ;; DELETE FROM se_item WHERE false;
SET default_transaction_read_only = on ;; BEGIN READ WRITE ;; DELETE FROM se_item RETURNING 1;
BEGIN ;; ROLLBACK TO nothing;
BEGIN ;; SAVEPOINT a ;; SAVEPOINT b ;; RELEASE SAVEPOINT a ;; ROLLBACK TO SAVEPOINT b;
BEGIN ;; SAVEPOINT a ;; DELETE FROM se_item WHERE id = 1 ;; SAVEPOINT a ;; DELETE FROM se_item ;; ROLLBACK TO a ;; SELECT count(*) FROM se_item;
BEGIN ;; SELECT pg_sleep(0.01) ;; SELECT now() < statement_timestamp(), statement_timestamp() <= clock_timestamp(), now() = transaction_timestamp();
SELECT now() = statement_timestamp(), pg_is_in_recovery(), pg_backend_pid() > 0, random() BETWEEN 0 AND 1, gen_random_uuid() <> gen_random_uuid();
LOCK TABLE se_item;
BEGIN ;; LOCK TABLE public.se_item IN ACCESS SHARE MODE NOWAIT ;; LOCK se_item ;; SELECT count(*) FROM se_item;
BEGIN ;; LOCK TABLE se_nothing;
VACUUM (ANALYZE, VERBOSE off) se_item ;; ANALYZE se_item (price) ;; VACUUM FULL ANALYZE se_item;
VACUUM se_nothing;
BEGIN ;; VACUUM;
BEGIN ;; DISCARD ALL;
SELECT pg_advisory_unlock_all() ;; CLOSE ALL ;; UNLISTEN * ;; RESET ALL;
LISTEN changes; -- refused
DO $$ BEGIN END $$; -- refused
-- # prepared statements
PREPARE p AS SELECT id, price * $2 FROM se_item WHERE id <= $1 ORDER BY id ;; EXECUTE p (1 + 1, '1.5');
PREPARE p (bigint, text) AS SELECT $1, $2 ;; EXECUTE p (2.5, 'x');
PREPARE p (int) AS SELECT $1 ;; EXECUTE p;
PREPARE p (int) AS SELECT $1 ;; EXECUTE p ('x');
PREPARE p AS SELECT 1 ;; PREPARE p AS SELECT 2;
PREPARE p AS SELECT 1 ;; DEALLOCATE p ;; EXECUTE p;
PREPARE p AS SELECT 1 ;; DEALLOCATE PREPARE ALL ;; DEALLOCATE p;
PREPARE p AS SELECT * FROM se_nothing;
SELECT $1;
BEGIN ;; PREPARE p AS UPDATE se_item SET price = $1 WHERE id = $2 RETURNING price ;; EXECUTE p (1.005, 1);
PREPARE p AS SELECT at::date FROM se_item WHERE id = 1 ;; EXECUTE p ;; SET TIME ZONE 'Asia/Tokyo' ;; EXECUTE p;
PREPARE p AS SELECT timestamptz '2024-01-01' ;; SET TIME ZONE 'Asia/Tokyo' ;; EXECUTE p;
PREPARE p AS SELECT count(*) FROM se_item WHERE at::date = '2026-02-01' ;; EXECUTE p ;; SET TIME ZONE 'Asia/Tokyo' ;; EXECUTE p;
PREPARE p AS SELECT timestamptz '2024-01-01 23:00+00'::date::text ;; EXECUTE p ;; SET TIME ZONE 'Asia/Tokyo' ;; EXECUTE p;
PREPARE p AS SELECT 'se_item'::regclass::text ;; BEGIN ;; DROP TABLE se_item ;; EXECUTE p;
PREPARE p AS SELECT count(*) FROM se_item ;; SET search_path = nowhere ;; EXECUTE p;
PREPARE p AS SELECT * FROM se_item ;; BEGIN ;; ALTER TABLE se_item ADD note text ;; EXECUTE p;
PREPARE p AS SELECT sum(price) FROM se_item ;; BEGIN ;; DROP TABLE se_item ;; CREATE TABLE se_item (price numeric) ;; EXECUTE p;
PREPARE p AS SELECT now() = statement_timestamp() ;; EXECUTE p ;; EXECUTE p;
-- # cursors
DECLARE c CURSOR FOR SELECT 1;
FETCH c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH 2 FROM c ;; FETCH FORWARD 2 IN c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; MOVE 3 c ;; FETCH ALL c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH ABSOLUTE 2 c ;; FETCH RELATIVE 2 c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; MOVE ALL c ;; FETCH NEXT c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; DELETE FROM se_item ;; FETCH ALL c;
BEGIN ;; DECLARE c CURSOR FOR SELECT 1 ;; DECLARE c CURSOR FOR SELECT 2;
BEGIN ;; DECLARE c CURSOR FOR SELECT 1 ;; CLOSE c ;; FETCH c;
BEGIN ;; DECLARE c CURSOR FOR SELECT 1 ;; COMMIT ;; FETCH c;
BEGIN ;; SAVEPOINT s ;; DECLARE c CURSOR FOR SELECT 1 ;; ROLLBACK TO s ;; FETCH c;
BEGIN ;; DECLARE c CURSOR FOR SELECT id FROM se_item ORDER BY id ;; SAVEPOINT s ;; FETCH c ;; ROLLBACK TO s ;; FETCH c;
BEGIN ;; DECLARE c CURSOR FOR SELECT at FROM se_item WHERE id = 1 ;; SET TIME ZONE 'Asia/Tokyo' ;; FETCH c;
BEGIN ;; DECLARE c NO SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH 2 c ;; FETCH PRIOR c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH LAST c ;; FETCH BACKWARD 2 c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; MOVE ALL c ;; FETCH BACKWARD ALL c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH ABSOLUTE -2 c ;; FETCH 0 c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH ABSOLUTE 9 c ;; FETCH RELATIVE -2 c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH 4 c ;; FETCH FIRST c ;; FETCH PRIOR c ;; FETCH 2 c;
BEGIN ;; DECLARE c SCROLL CURSOR FOR SELECT id FROM se_item ORDER BY id ;; FETCH 4 c ;; MOVE ABSOLUTE 0 c ;; FETCH c;
DECLARE c NO SCROLL CURSOR WITH HOLD FOR SELECT id FROM se_item ORDER BY id ;; FETCH 2 c ;; BEGIN ;; ROLLBACK ;; FETCH 2 c;
BEGIN ;; DECLARE c CURSOR WITH HOLD FOR SELECT id FROM se_item ORDER BY id ;; FETCH c ;; COMMIT ;; FETCH ALL c;
BEGIN ;; DECLARE c CURSOR WITH HOLD FOR SELECT 1 ;; ROLLBACK ;; FETCH c;
DECLARE c CURSOR WITH HOLD FOR SELECT 1 / (3 - id) FROM se_item;
BEGIN ;; DECLARE a SCROLL CURSOR WITH HOLD FOR SELECT 1 ;; DECLARE b CURSOR FOR SELECT 2 ;; CLOSE b ;; SELECT name, is_holdable, is_binary, is_scrollable FROM pg_cursors WHERE name <> '';
BEGIN ;; DECLARE c BINARY CURSOR FOR SELECT 1; -- refused
-- # advisory locks
SELECT pg_advisory_lock(101), pg_try_advisory_lock(101), pg_advisory_unlock(101), pg_advisory_unlock(101), pg_advisory_unlock(101);
SELECT pg_advisory_lock(1, 102), pg_advisory_unlock(4294967398), pg_advisory_unlock_shared(1, 102), pg_advisory_unlock(1, 102);
SELECT pg_try_advisory_xact_lock(103), pg_advisory_xact_lock_shared(103), pg_advisory_unlock(103);
BEGIN ;; SELECT pg_advisory_lock_shared(104) ;; ROLLBACK ;; SELECT pg_advisory_unlock_shared(104);
SELECT pg_advisory_lock(105) ;; SELECT pg_advisory_unlock_all() ;; SELECT pg_advisory_unlock(105), pg_try_advisory_lock(NULL);
