-- Temporary tables, views and sequences.
! CREATE TABLE tm_items (id serial PRIMARY KEY, name text NOT NULL DEFAULT 'x') ;; INSERT INTO tm_items (name) VALUES ('permanent');
-- Rows outlast transactions, and constraints hold.
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; UPDATE t SET n = n + 1 ;; DELETE FROM t WHERE id = 1 ;; INSERT INTO t (v) VALUES ('c') ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; INSERT INTO t (v) VALUES ('a');
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; UPDATE t SET n = 0;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; UPDATE t SET id = id + 10 RETURNING *;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; INSERT INTO t (v) VALUES ('a'), ('z') ON CONFLICT (v) DO UPDATE SET n = t.n + 5 RETURNING *;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; MERGE INTO t USING (VALUES ('a'), ('q')) s (v) ON s.v = t.v WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT (v) VALUES (s.v) ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; INSERT INTO t (v) SELECT v || v FROM t ;; CREATE INDEX ON t (n DESC, v) ;; SELECT v FROM t WHERE n = 1 AND v > 'a' ORDER BY v DESC LIMIT 2;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; ALTER TABLE t ADD d date DEFAULT '2026-01-01', DROP n, ALTER v TYPE varchar(3) USING v || '!' ;; ALTER TABLE t RENAME TO u ;; TABLE u;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; ALTER TABLE t DROP CONSTRAINT t_pkey ;; INSERT INTO t VALUES (1, 'c') ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE UNIQUE INDEX ON t (n);
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; TRUNCATE t RESTART IDENTITY ;; INSERT INTO t (v) VALUES ('a') ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; DROP TABLE t ;; SELECT to_regclass('t'), to_regclass('t_id_seq'), to_regclass('t_pkey');
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE c (t int REFERENCES t ON DELETE CASCADE) ;; INSERT INTO c VALUES (1), (2) ;; DELETE FROM t WHERE id = 1 ;; TABLE c;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE c (t int REFERENCES t INITIALLY DEFERRED) ;; BEGIN ;; INSERT INTO c VALUES (3) ;; COMMIT;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE c (t int REFERENCES t DEFERRABLE) ;; BEGIN ;; SET CONSTRAINTS c_t_fkey DEFERRED ;; INSERT INTO c VALUES (3) ;; INSERT INTO t (v) VALUES ('c') ;; COMMIT ;; TABLE c;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE c (t int REFERENCES t) ;; DROP TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE t (a int);
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE TEMP TABLE IF NOT EXISTS t (a int) ON COMMIT DROP ;; TABLE t;
-- The spellings.
CREATE LOCAL TEMPORARY TABLE t (a) AS (SELECT name FROM tm_items) ;; SELECT pg_temp.t.a FROM t;
CREATE GLOBAL TEMP TABLE t (LIKE tm_items INCLUDING ALL) ;; INSERT INTO t (id) VALUES (7) ;; TABLE t;
CREATE TABLE pg_temp.t AS SELECT 1 AS a ;; SELECT relpersistence FROM pg_class WHERE oid = 't'::regclass;
SET search_path = pg_temp, public ;; CREATE TABLE t (a int) ;; SELECT relpersistence FROM pg_class WHERE oid = 't'::regclass;
CREATE TEMP TABLE public.t (a int);
CREATE TEMP INDEX ON tm_items (name);
SELECT id, name INTO TEMP t FROM tm_items;
WITH q AS (SELECT 1 AS a) SELECT a INTO TEMPORARY TABLE t FROM q UNION SELECT 2 ORDER BY 1 ;; TABLE t;
BEGIN ;; SELECT 1 AS a INTO temp ;; SELECT a, relpersistence FROM temp, pg_class WHERE relname = 'temp';
SELECT * FROM (SELECT 1 INTO TEMP t) s; -- refused
SELECT 1 UNION SELECT 2 INTO TEMP t; -- refused
-- Transactions.
BEGIN ;; CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; ROLLBACK ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN ;; DELETE FROM t ;; INSERT INTO t (v) VALUES ('c') ;; ROLLBACK ;; INSERT INTO t (v) VALUES ('d') ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN ;; UPDATE t SET n = 2 ;; SAVEPOINT s ;; DROP TABLE t ;; ROLLBACK TO s ;; COMMIT ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN ;; TRUNCATE t RESTART IDENTITY ;; ROLLBACK ;; INSERT INTO t (v) VALUES ('c') ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN ;; DECLARE c CURSOR WITH HOLD FOR TABLE t ;; DELETE FROM t ;; COMMIT ;; DROP TABLE t ;; FETCH ALL c;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN READ ONLY ;; INSERT INTO t (v) SELECT name FROM tm_items ;; DELETE FROM t WHERE id = 1 ;; COMMIT ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN READ ONLY ;; INSERT INTO tm_items SELECT id, v FROM t WHERE false;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN READ ONLY ;; WITH d AS (DELETE FROM tm_items) TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN READ ONLY ;; TRUNCATE t;
BEGIN READ ONLY ;; CREATE TEMP TABLE t (a int);
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; DISCARD TEMP ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; DISCARD ALL ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; BEGIN ;; DISCARD TEMP ;; ROLLBACK ;; TABLE t;
BEGIN ;; CREATE TEMP TABLE t (id serial) ON COMMIT DROP ;; CREATE VIEW v AS TABLE t ;; SET TRANSACTION READ ONLY ;; COMMIT ;; SELECT to_regclass('t'), to_regclass('v'), to_regclass('t_id_seq');
CREATE TEMP TABLE t ON COMMIT DROP AS SELECT 1 ;; TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY) ON COMMIT DELETE ROWS ;; INSERT INTO t DEFAULT VALUES ;; BEGIN ;; INSERT INTO t DEFAULT VALUES ;; TABLE t;
CREATE TEMP TABLE t (id int PRIMARY KEY) ON COMMIT DELETE ROWS ;; CREATE TEMP TABLE c (t int REFERENCES t) ON COMMIT PRESERVE ROWS;
CREATE TABLE tm_t (a int) ON COMMIT DROP;
-- Sequences are not transactional.
CREATE TEMP SEQUENCE s START 5 ;; BEGIN ;; SELECT nextval('s'), setval('s', 20) ;; ROLLBACK ;; SELECT currval('s'), nextval('s'), lastval();
CREATE TEMP SEQUENCE s ;; SELECT nextval('s') ;; BEGIN ;; ALTER SEQUENCE s RESTART 9 ;; SELECT nextval('s') ;; ROLLBACK ;; SELECT last_value, is_called FROM s;
CREATE TEMP TABLE t (id int GENERATED ALWAYS AS IDENTITY (START 3), b int GENERATED ALWAYS AS (id * 2) STORED) ;; INSERT INTO t DEFAULT VALUES RETURNING *;
-- A temporary table hides others, also from prepared statements, but not from views.
CREATE TEMP TABLE tm_items AS SELECT 9 AS id, 'temporary' AS name ;; SELECT a.name, b.name FROM tm_items a, public.tm_items b;
CREATE TEMP TABLE tm_items AS SELECT 9 AS id, 'temporary' AS name ;; SET search_path = public, pg_temp ;; TABLE tm_items;
CREATE TEMP TABLE tm_items (a int) ;; PREPARE p AS SELECT count(*) FROM tm_items ;; EXECUTE p ;; DROP TABLE tm_items ;; EXECUTE p;
BEGIN ;; CREATE VIEW tm_v AS TABLE tm_items ;; CREATE TEMP TABLE tm_items (a int) ;; TABLE tm_v;
CREATE TEMP TABLE pg_class (a int) ;; TABLE pg_class;
-- Nothing permanent depends on them.
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE TABLE tm_t (a int REFERENCES t);
CREATE TEMP TABLE t (a int REFERENCES tm_items);
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; INSERT INTO t (v) VALUES ('a'), ('b') ;; CREATE VIEW v AS SELECT v FROM pg_temp.t ;; ALTER TABLE t RENAME TO u ;; SELECT v, relpersistence FROM v, pg_class WHERE oid = 'v'::regclass;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE VIEW public.v AS TABLE t;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE VIEW v AS TABLE t ;; DROP TABLE t;
CREATE TEMP VIEW v AS TABLE tm_items ;; TABLE v;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; ALTER TABLE t SET SCHEMA public;
ALTER TABLE tm_items SET SCHEMA pg_temp;
BEGIN ;; CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE TABLE tm_t (LIKE t INCLUDING DEFAULTS); -- refused
BEGIN ;; CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; ALTER TABLE tm_items ALTER id SET DEFAULT nextval('t_id_seq'); -- refused
BEGIN ;; CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE VIEW tm_v AS SELECT 't'::regclass; -- refused
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; CREATE SEQUENCE public.tm_s OWNED BY t.id;
BEGIN ;; CREATE TYPE pg_temp.tm_state AS ENUM ('a'); -- refused
BEGIN ;; CREATE TYPE tm_state AS ENUM ('open', 'paid') ;; CREATE TEMP TABLE t AS SELECT 'open'::tm_state AS s ;; ALTER TYPE tm_state RENAME VALUE 'open' TO 'unpaid' ;; INSERT INTO t VALUES ('paid') ;; SELECT s::text AS label FROM t ORDER BY s;
BEGIN ;; CREATE TYPE tm_state AS ENUM ('open') ;; CREATE TEMP TABLE t (s tm_state) ;; DROP TYPE tm_state;
-- The catalogs.
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; SELECT relname, relkind, relpersistence, pg_table_is_visible(oid), oid::regclass, pg_get_userbyid(relowner) = current_user FROM pg_class WHERE relnamespace = pg_my_temp_schema();
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; SELECT table_type, table_schema ~ '^pg_temp_[0-9]+$' FROM information_schema.tables WHERE table_name = 't';
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; SELECT column_name, data_type, column_default FROM information_schema.columns WHERE table_name = 't' ORDER BY ordinal_position;
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; SELECT pg_get_indexdef('t_v_key'::regclass), pg_is_other_temp_schema(pg_my_temp_schema()), has_table_privilege('t', 'INSERT');
CREATE TEMP TABLE t (id serial PRIMARY KEY, v text UNIQUE, n int NOT NULL DEFAULT 1 CHECK (n > 0)) ;; SELECT current_schema, current_schemas(false), (current_schemas(true))[1] LIKE 'pg_temp_%', (current_schemas(true))[2:];
SELECT pg_my_temp_schema(), has_database_privilege(current_database(), 'TEMP');
