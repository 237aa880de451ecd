-- Definitions. Each case runs in a transaction that is rolled back.
! DROP TABLE IF EXISTS dd_item, dd_order, dd_product CASCADE;
! CREATE TABLE dd_product (no int PRIMARY KEY, name varchar(20) UNIQUE, price numeric(12,2) CHECK (price > 0), sale numeric(12,2), CHECK (price > sale));
! CREATE TABLE dd_order (id int PRIMARY KEY, address text);
! CREATE TABLE dd_item (product int REFERENCES dd_product ON DELETE RESTRICT, ord int REFERENCES dd_order ON DELETE CASCADE, qty int, PRIMARY KEY (product, ord));
! INSERT INTO dd_product VALUES (1, 'tea', 4.50, NULL), (2, 'cup', 12, 9.99), (3, NULL, 0.05, NULL);
! INSERT INTO dd_order VALUES (1, '12'), (2, '007'), (3, NULL);
! INSERT INTO dd_item VALUES (1, 1, 2), (2, 1, 2), (2, 2, NULL);
-- # types
BEGIN ;; CREATE TABLE dd_t (a bool, b int2, c int, d int8, e numeric(12,2), f numeric(5), g numeric, h varchar(20), i character varying, j text, k bytea, l uuid, m date, n timestamptz, o timestamp(3), p json, q jsonb, r decimal(3,3), s real, t float(53), u char(4), v time, w interval, x int[], y bpchar, z numeric(4,-2)) ;; INSERT INTO dd_t VALUES (true, 1, 2, 3, 1.005, 2.5, 1.500, 'a', 'b ', 'c', '\x00ff', 'a0eebc999c0b4ef8bb6d6bb9bd380a11', '0044-03-15 BC', '2026-01-31 09:00+09', '2026-01-31 09:00:00.12345', '{"b": 1,  "a":2}', '{"b": 1.0,  "a":2}', 0.1234, 0.1, 0.1, 'ab', '24:00', '1 mon -2 days 03:04', '{1,NULL}', 'x', 1250) ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a numeric, b float8, c date, d timestamptz) ;; INSERT INTO dd_t VALUES ('NaN', '-0', 'infinity', '-infinity'), ('-Infinity', 'NaN', '5874897-12-31', '4713-01-01 BC'), (1e40, 1e308, NULL, NULL) ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a char(3)[], b numeric(4,1)[], c text[] DEFAULT '{}') ;; INSERT INTO dd_t VALUES ('{a,bc}', '{1.25}') ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a numeric PRIMARY KEY) ;; INSERT INTO dd_t VALUES (1.5), (1.50);
BEGIN ;; CREATE TABLE dd_t (a char(4) PRIMARY KEY) ;; INSERT INTO dd_t VALUES ('a') ;; SELECT a, length(a) FROM dd_t WHERE a = 'a  ';
BEGIN ;; CREATE TABLE dd_t (a bpchar) ;; INSERT INTO dd_t VALUES ('a '); -- refused
BEGIN ;; CREATE TABLE dd_t (a int[]) ;; INSERT INTO dd_t VALUES ('[0:1]={1,2}'); -- refused
BEGIN ;; CREATE TABLE dd_t (a timestamp) ;; INSERT INTO dd_t VALUES ('294276-01-01'); -- refused
BEGIN ;; CREATE TABLE dd_t (a money); -- refused
BEGIN ;; CREATE TABLE dd_t (a inet); -- refused
BEGIN ;; CREATE TABLE dd_t (a oid); -- refused
BEGIN ;; CREATE TABLE dd_t (a char(5000)); -- refused
BEGIN ;; CREATE TABLE dd_t (a text COLLATE "POSIX"); -- refused
BEGIN ;; CREATE TABLE dd_t (a jsonb PRIMARY KEY); -- refused
BEGIN ;; CREATE TABLE dd_t (a json PRIMARY KEY);
BEGIN ;; CREATE TABLE dd_t (a colour);
BEGIN ;; CREATE TABLE dd_t (a varchar(0));
-- # tables
BEGIN ;; CREATE TABLE dd_t (a int, b text) WITH (fillfactor = 100) ;; INSERT INTO dd_t VALUES (2, 'x'), (1, 'y'), (2, 'x') ;; UPDATE dd_t SET a = a + 1 WHERE b = 'x' ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t () ;; INSERT INTO dd_t DEFAULT VALUES ;; SELECT count(*) FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (row_id int) ;; INSERT INTO dd_t VALUES (1) ;; SELECT row_id FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a int) ;; SELECT row_id FROM dd_t;
BEGIN ;; CREATE TABLE IF NOT EXISTS dd_product (x int) ;; SELECT * FROM dd_product;
BEGIN ;; CREATE TABLE dd_product (a int);
BEGIN ;; CREATE TABLE dd_product_pkey (a int);
BEGIN ;; CREATE TABLE dd_t (a int PRIMARY KEY, a text);
BEGIN ;; CREATE TABLE dd_t (a int PRIMARY KEY, b int PRIMARY KEY);
BEGIN ;; CREATE TABLE dd_t (a int, UNIQUE (b));
BEGIN ;; CREATE TABLE dd_t (a int, PRIMARY KEY (a, a));
BEGIN ;; CREATE TABLE dd_t (a int, PRIMARY KEY (a, b));
BEGIN ;; CREATE TABLE dd_t (a int NULL NOT NULL);
BEGIN ;; CREATE TABLE dd_t (a int DEFAULT 1 DEFAULT 2);
BEGIN ;; CREATE TABLE dd_t (a int, CONSTRAINT x CHECK (a > 0), CONSTRAINT x CHECK (a > 1));
BEGIN ;; CREATE TABLE dd_t (a int) WITH (fillfactor = 5);
BEGIN ;; CREATE TABLE dd_nowhere.t (a int);
BEGIN ;; CREATE TABLE pg_catalog.dd_t (a int);
BEGIN ;; CREATE TABLE dd_t (select int);
BEGIN READ ONLY ;; CREATE TABLE dd_t (a int);
BEGIN ;; CREATE TABLE users (id int PRIMARY KEY) ;; INSERT INTO users VALUES (1) ;; SELECT * FROM users;
BEGIN ;; DROP TABLE IF EXISTS users, wallets, dd_nothing, dd_nowhere.t;
BEGIN ;; CREATE TABLE dd_t AS SELECT no, name, price, price * 2 AS twice, 'x' AS tag FROM dd_product;
BEGIN ;; CREATE TABLE dd_t (n, label) AS SELECT no, name, price FROM dd_product ;; INSERT INTO dd_t VALUES (1, 'a', 1.005) ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t AS TABLE dd_product WITH NO DATA;
BEGIN ;; CREATE TABLE dd_t AS SELECT 1, 2;
BEGIN ;; CREATE TABLE dd_t (a, b) AS SELECT 1;
BEGIN ;; CREATE TABLE dd_t (LIKE dd_product) ;; INSERT INTO dd_t VALUES (1, 'a', -1), (1, 'a', -1) RETURNING *;
BEGIN ;; CREATE TABLE dd_t (x int, LIKE dd_product INCLUDING ALL) ;; SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'dd_t'::regclass;
BEGIN ;; CREATE TABLE dd_s (id int GENERATED ALWAYS AS IDENTITY (START 5), a int DEFAULT 3, b int GENERATED ALWAYS AS (a * 2) STORED) ;; CREATE INDEX ON dd_s (a DESC) ;; CREATE TABLE dd_t (LIKE dd_s INCLUDING ALL EXCLUDING COMMENTS) ;; INSERT INTO dd_t DEFAULT VALUES RETURNING *, pg_get_indexdef('dd_t_a_idx'::regclass);
BEGIN ;; CREATE UNLOGGED TABLE dd_t (a int); -- refused
BEGIN ;; CREATE TABLE dd_t (a int) PARTITION BY RANGE (a); -- refused
BEGIN ;; CREATE TABLE dd_t (a int) INHERITS (dd_order); -- refused
BEGIN ;; CREATE TABLE dd_t (a int) WITH (autovacuum_enabled = false); -- refused
BEGIN ;; CREATE TABLE dd_t (a int PRIMARY KEY DEFERRABLE); -- refused
BEGIN ;; CREATE TABLE dd_t (a int, EXCLUDE (a WITH =)); -- refused
BEGIN ;; CREATE TYPE dd_e AS (a int); -- refused
BEGIN ;; CREATE MATERIALIZED VIEW dd_v AS SELECT 1; -- refused
BEGIN ;; CREATE FUNCTION dd_f() RETURNS int AS 'SELECT 1' LANGUAGE sql; -- refused
BEGIN ;; CREATE EXTENSION IF NOT EXISTS plpgsql;
BEGIN ;; DROP EXTENSION IF EXISTS "pgcrypto", "uuid-ossp" CASCADE;
BEGIN ;; DROP EXTENSION IF EXISTS "kanjo"; -- refused
BEGIN ;; DROP TYPE IF EXISTS dd_e CASCADE;
BEGIN ;; DROP MATERIALIZED VIEW dd_v;
-- # generated names
SELECT conname FROM pg_constraint WHERE conrelid IN ('dd_product'::regclass, 'dd_item'::regclass);
BEGIN ;; CREATE TABLE dd_t (id int CONSTRAINT "Key" PRIMARY KEY, a int UNIQUE, b int CHECK (a > b), UNIQUE NULLS NOT DISTINCT (a, b), UNIQUE (a), UNIQUE (id), CHECK (a + b > 0), CHECK (a > 0), CHECK (1 > 0), up int REFERENCES dd_t) ;; SELECT conname, contype FROM pg_constraint WHERE conrelid = 'dd_t'::regclass;
BEGIN ;; CREATE TABLE dd_order_address_idx (a int) ;; CREATE INDEX ON dd_order (address) ;; CREATE INDEX ON dd_order (lower(address), id, id, (id + 1)) ;; SELECT indexname FROM pg_indexes WHERE tablename = 'dd_order';
BEGIN ;; CREATE TABLE dd_llllllllllllllllllllllllllllllllllllllllllllllllllllllllllll (id serial PRIMARY KEY, a int UNIQUE, mmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmmm int UNIQUE REFERENCES dd_order, ééééééééééééééééééééééééé int UNIQUE) ;; SELECT relname FROM pg_class WHERE relname LIKE 'dd_lll%' UNION SELECT conname FROM pg_constraint WHERE conname LIKE 'dd_lll%';
-- # defaults and generated columns
BEGIN ;; CREATE TABLE dd_t (id uuid DEFAULT gen_random_uuid() PRIMARY KEY, price numeric(12,2) DEFAULT 1.005, day date DEFAULT CURRENT_DATE, at timestamptz DEFAULT now() NOT NULL, state varchar(8) DEFAULT 'it''s', n smallint DEFAULT 2 * -3, yes boolean DEFAULT true, nothing text DEFAULT NULL, since date DEFAULT '2026-01-31', due date DEFAULT now() + interval '30 days', j jsonb DEFAULT '{}') ;; INSERT INTO dd_t DEFAULT VALUES RETURNING price, day = current_date, at = now(), state, n, yes, nothing, since, due - day, j;
BEGIN ;; CREATE TABLE dd_t (id serial, price numeric(12,2) DEFAULT 0, day date DEFAULT CURRENT_DATE, at timestamp DEFAULT CURRENT_TIMESTAMP, state varchar(8) DEFAULT 'open', n bigint DEFAULT -1, nothing text DEFAULT NULL) ;; SELECT adnum, pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid = 'dd_t'::regclass;
BEGIN ;; SET LOCAL TIME ZONE 'Asia/Tokyo' ;; CREATE TABLE dd_t (at timestamptz DEFAULT '2026-01-01') ;; SET LOCAL TIME ZONE 'UTC' ;; INSERT INTO dd_t DEFAULT VALUES RETURNING at;
BEGIN ;; CREATE TABLE dd_t (a int, b int DEFAULT a);
BEGIN ;; CREATE TABLE dd_t (b int DEFAULT 'x');
BEGIN ;; CREATE TABLE dd_t (b bool DEFAULT 1);
BEGIN ;; CREATE TABLE dd_t (b int DEFAULT (SELECT 1));
BEGIN ;; CREATE TABLE dd_t (b int DEFAULT 1 / 0) ;; INSERT INTO dd_t DEFAULT VALUES;
BEGIN ;; CREATE TABLE dd_t (b varchar(2) DEFAULT 'abc') ;; INSERT INTO dd_t DEFAULT VALUES;
BEGIN ;; CREATE TABLE dd_t (gross numeric(10,2) GENERATED ALWAYS AS (net * 1.1) STORED CHECK (gross < 100), net numeric(10,2)) ;; INSERT INTO dd_t (net) VALUES (10.05) ;; ALTER TABLE dd_t RENAME net TO "Net" ;; UPDATE dd_t SET "Net" = 20.05 RETURNING *;
BEGIN ;; CREATE TABLE dd_t (a int, b int GENERATED ALWAYS AS (c) STORED, c int GENERATED ALWAYS AS (a) STORED);
BEGIN ;; CREATE TABLE dd_t (a timestamptz GENERATED ALWAYS AS (now()) STORED);
BEGIN ;; CREATE TABLE dd_t (a text GENERATED ALWAYS AS IDENTITY);
-- # checks
BEGIN ;; CREATE TABLE dd_t (a int CHECK (b > 0));
BEGIN ;; CREATE TABLE dd_t (a int CHECK (a + 1));
BEGIN ;; CREATE TABLE dd_t (a int CHECK (a = (SELECT 1)));
BEGIN ;; CREATE TABLE dd_t (a text CHECK (a = 5));
BEGIN ;; CREATE TABLE dd_t (a date CHECK (a <> '2026-02-30'));
BEGIN ;; CREATE TABLE dd_t (a timestamptz, b timestamptz, CHECK (b - a <= interval '1 day')) ;; INSERT INTO dd_t VALUES ('2026-03-01 10:00+02', '2026-03-02 08:00+00') ;; SELECT count(*) FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a timestamptz, b timestamptz, CHECK (b - a <= interval '1 day')) ;; INSERT INTO dd_t VALUES ('2026-03-01 10:00+02', '2026-03-02 08:01+00');
BEGIN ;; CREATE TABLE dd_t (t text, n int, l text, r text, CHECK (left(t, n) IS NOT DISTINCT FROM l AND right(t, n) IS NOT DISTINCT FROM r)) ;; INSERT INTO dd_t SELECT t, n, left(t, n), right(t, n) FROM unnest(ARRAY['', 'añb', NULL]) t, unnest(ARRAY[-9, -3, -1, 0, 1, 3, 9, 2147483647, NULL]) n RETURNING *;
BEGIN ;; CREATE TABLE dd_t (t text CHECK (left(t, -1) <> 'q')) ;; INSERT INTO dd_t VALUES ('q') ;; SELECT count(*) FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (t text CHECK (left(t, -1) <> 'q')) ;; INSERT INTO dd_t VALUES ('qx');
BEGIN ;; CREATE TABLE dd_t (a numeric, s numeric, i bigint, f float8, CHECK (sign(a) IS NOT DISTINCT FROM s AND sign(i) IS NOT DISTINCT FROM f)) ;; INSERT INTO dd_t SELECT a, sign(a), i, sign(i) FROM unnest('{-0.5,0.00,7,NaN,Infinity,-Infinity,NULL}'::numeric[]) a, unnest(ARRAY[-4, 0, 4, NULL]) i RETURNING *;
BEGIN ;; CREATE TABLE dd_t (a int, b int, CHECK (sign(a) = sign(b))) ;; INSERT INTO dd_t VALUES (-2, -3) ;; SELECT count(*) FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a int, b int, CHECK (sign(a) = sign(b))) ;; INSERT INTO dd_t VALUES (2, 0);
BEGIN ;; CREATE TABLE dd_t (d date CHECK (d = date_trunc('month', d::timestamp)), t timestamp CHECK (t = date_trunc('DAY', t))) ;; INSERT INTO dd_t VALUES ('2024-02-01', '1969-12-30') ;; SELECT count(*) FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (d date CHECK (d = date_trunc('month', d::timestamp)), t timestamp CHECK (t = date_trunc('DAY', t))) ;; INSERT INTO dd_t VALUES ('2024-02-29', NULL);
BEGIN ;; CREATE TABLE dd_t (d date CHECK (d = date_trunc('month', d))); -- refused
BEGIN ;; CREATE TABLE dd_t (j jsonb CHECK (j ? 'id')); -- refused
BEGIN ;; CREATE TABLE dd_t (e text) ;; CREATE UNIQUE INDEX ON dd_t (lower(e)) ;; INSERT INTO dd_t VALUES ('Иван'); -- refused
BEGIN ;; CREATE TABLE dd_t (a date CHECK (a <= current_date)); -- refused
BEGIN ;; CREATE TABLE dd_t (a date, b timestamptz, CHECK (a < b)); -- refused
BEGIN ;; CREATE TABLE dd_t (a float8 CHECK (a * 2 < 1)); -- refused
BEGIN ;; CREATE TABLE dd_t (a text CHECK (md5(a) <> '')); -- refused
BEGIN ;; CREATE TABLE dd_t (a text CHECK (a ~ '(a)\1')); -- refused
BEGIN ;; ALTER TABLE dd_product ADD CHECK (price > 1);
BEGIN ;; ALTER TABLE dd_product ADD CHECK (price > 1) NOT VALID; -- refused
BEGIN ;; ALTER TABLE dd_product ADD CONSTRAINT c CHECK (price < 99) NOT VALID ;; ALTER TABLE dd_product VALIDATE CONSTRAINT c ;; UPDATE dd_product SET price = 99;
BEGIN ;; ALTER TABLE dd_product RENAME price TO cost ;; SELECT conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'dd_product'::regclass;
-- # foreign keys
BEGIN ;; CREATE TABLE dd_t (a text REFERENCES dd_product);
BEGIN ;; CREATE TABLE dd_t (a text REFERENCES dd_order (address));
BEGIN ;; CREATE TABLE dd_t (a int REFERENCES dd_product (nr));
BEGIN ;; CREATE TABLE dd_t (a int REFERENCES dd_item);
BEGIN ;; CREATE TABLE dd_t (a int REFERENCES dd_nothing);
BEGIN ;; CREATE TABLE dd_t (a int REFERENCES dd_t);
BEGIN ;; CREATE TABLE dd_t (a int UNIQUE DEFERRABLE, b int REFERENCES dd_t (a));
BEGIN ;; CREATE TABLE dd_t (a bigint, b smallint, FOREIGN KEY (a, b) REFERENCES dd_item (ord, product)) ;; INSERT INTO dd_t VALUES (1, 2), (9, NULL);
BEGIN ;; CREATE TABLE dd_t (a bigint, b smallint, FOREIGN KEY (a, b) REFERENCES dd_item (ord, product)) ;; INSERT INTO dd_t VALUES (2, 1);
BEGIN ;; CREATE TABLE dd_t (a int, b int, FOREIGN KEY (a, b) REFERENCES dd_item MATCH FULL); -- refused
BEGIN ;; ALTER TABLE dd_item ADD FOREIGN KEY (qty) REFERENCES dd_order;
BEGIN ;; ALTER TABLE dd_product ADD COLUMN o int DEFAULT 9 REFERENCES dd_order;
BEGIN ;; ALTER TABLE dd_item ALTER CONSTRAINT dd_item_ord_fkey DEFERRABLE INITIALLY DEFERRED ;; INSERT INTO dd_item VALUES (1, 9);
-- # adding and dropping columns
BEGIN ;; ALTER TABLE dd_product ADD COLUMN state varchar(10) NOT NULL DEFAULT 'new' CHECK (state IN ('new', 'old')), ADD weight numeric(6,3) DEFAULT 1.5, ADD CHECK (weight < 100), DROP CONSTRAINT dd_product_check ;; ALTER TABLE dd_product ALTER state SET DEFAULT 'old' ;; INSERT INTO dd_product VALUES (4, 'x', 1, 2) ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_order ADD at timestamptz DEFAULT now(), ADD code uuid DEFAULT gen_random_uuid() UNIQUE ;; SELECT count(DISTINCT at), count(DISTINCT code) FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ADD n serial, ADD m bigint GENERATED ALWAYS AS IDENTITY (START 10), ADD g int GENERATED ALWAYS AS (id * 2) STORED ;; INSERT INTO dd_order VALUES (4) ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ADD x int NOT NULL;
BEGIN ;; ALTER TABLE dd_order ADD x int DEFAULT 1 UNIQUE;
BEGIN ;; ALTER TABLE dd_order ADD address int;
BEGIN ;; ALTER TABLE dd_order ADD COLUMN IF NOT EXISTS address int UNIQUE ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ADD x int PRIMARY KEY;
BEGIN ;; ALTER TABLE IF EXISTS dd_nothing ADD x int;
BEGIN ;; ALTER TABLE dd_nothing ADD x int;
BEGIN ;; ALTER TABLE dd_product DROP sale, ADD sale text ;; INSERT INTO dd_product VALUES (4, 'x', 1, 'y') ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_product DROP name ;; SELECT conname FROM pg_constraint WHERE conrelid = 'dd_product'::regclass;
BEGIN ;; ALTER TABLE dd_product DROP no;
BEGIN ;; ALTER TABLE dd_product DROP no CASCADE ;; INSERT INTO dd_item VALUES (9, 1) ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_item DROP ord ;; INSERT INTO dd_item VALUES (1, 2) ;; SELECT * FROM dd_item;
BEGIN ;; ALTER TABLE dd_order DROP nothing;
BEGIN ;; ALTER TABLE dd_order DROP COLUMN IF EXISTS nothing;
BEGIN ;; CREATE TABLE dd_t (a int, b int GENERATED ALWAYS AS (a) STORED) ;; ALTER TABLE dd_t DROP a;
BEGIN ;; CREATE INDEX dd_i ON dd_order (id) WHERE lower(address) = 'x' ;; ALTER TABLE dd_order DROP address ;; DROP INDEX dd_i;
-- # altering columns
BEGIN ;; ALTER TABLE dd_order ALTER address TYPE int USING address::int ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ALTER address TYPE int;
BEGIN ;; ALTER TABLE dd_order ALTER address TYPE varchar(2);
BEGIN ;; ALTER TABLE dd_order ALTER address TYPE varchar(2) USING address::varchar(2) ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ALTER address TYPE char(4) ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_product ALTER name TYPE varchar(40), ALTER no TYPE bigint, ALTER sale TYPE numeric ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_product ALTER name TYPE text USING name::varchar(1)::text ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_product ALTER price TYPE numeric(12,3) ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_product ALTER price TYPE int;
BEGIN ;; ALTER TABLE dd_product ALTER name TYPE text USING 'same';
BEGIN ;; ALTER TABLE dd_product ALTER price TYPE numeric USING coalesce(sale, 1) + 10, ALTER sale TYPE numeric USING price / 10 ;; SELECT * FROM dd_product;
BEGIN ;; ALTER TABLE dd_order ALTER id TYPE text;
BEGIN ;; ALTER TABLE dd_order ALTER id TYPE int USING id + 1;
BEGIN ;; DROP TABLE dd_item ;; ALTER TABLE dd_order ALTER id TYPE numeric(4,1) USING id + 1 ;; SELECT * FROM dd_order WHERE id = 2;
BEGIN ;; DROP TABLE dd_item ;; ALTER TABLE dd_order ALTER id TYPE int USING id / 2;
BEGIN ;; DROP TABLE dd_item ;; ALTER TABLE dd_order ALTER id TYPE int USING NULL;
BEGIN ;; ALTER TABLE dd_order ADD n int DEFAULT 7 ;; ALTER TABLE dd_order ALTER n TYPE text ;; INSERT INTO dd_order VALUES (4) ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_order ALTER address SET DEFAULT '1' ;; ALTER TABLE dd_order ALTER address TYPE int USING address::int;
BEGIN ;; ALTER TABLE dd_order ALTER address SET DEFAULT '1' ;; ALTER TABLE dd_order ALTER address SET DEFAULT 2, ALTER address TYPE int USING address::int, ALTER address DROP DEFAULT ;; INSERT INTO dd_order VALUES (4) RETURNING *;
BEGIN ;; ALTER TABLE dd_order ALTER address SET NOT NULL;
BEGIN ;; UPDATE dd_order SET address = '' ;; ALTER TABLE dd_order ALTER address SET NOT NULL ;; INSERT INTO dd_order VALUES (4);
BEGIN ;; ALTER TABLE dd_order ALTER id DROP NOT NULL;
BEGIN ;; ALTER TABLE dd_order RENAME address TO id;
BEGIN ;; ALTER TABLE dd_order ADD g int GENERATED ALWAYS AS (id * 2) STORED ;; ALTER TABLE dd_order ALTER g DROP EXPRESSION ;; UPDATE dd_order SET g = g + 1 RETURNING *;
BEGIN ;; ALTER TABLE dd_order ALTER address SET STATISTICS 10; -- refused
BEGIN ;; ALTER TABLE dd_order ENABLE ROW LEVEL SECURITY; -- refused
-- # primary keys
BEGIN ;; CREATE TABLE dd_t (a int, b int) ;; INSERT INTO dd_t VALUES (1, 1), (2, 1) ;; ALTER TABLE ONLY dd_t ADD CONSTRAINT pk PRIMARY KEY (a) ;; INSERT INTO dd_t VALUES (1, 5) ON CONFLICT (a) DO UPDATE SET b = excluded.b ;; SELECT * FROM dd_t;
BEGIN ;; CREATE TABLE dd_t (a int) ;; ALTER TABLE dd_t ADD PRIMARY KEY (a) ;; INSERT INTO dd_t VALUES (1), (1);
BEGIN ;; CREATE TABLE dd_t (a int) ;; INSERT INTO dd_t VALUES (1), (1) ;; ALTER TABLE dd_t ADD PRIMARY KEY (a);
BEGIN ;; CREATE TABLE dd_t (a int) ;; INSERT INTO dd_t VALUES (NULL) ;; ALTER TABLE dd_t ADD PRIMARY KEY (a);
BEGIN ;; CREATE TABLE dd_t (a int) ;; INSERT INTO dd_t VALUES (7), (7) ;; ALTER TABLE dd_t ADD id serial PRIMARY KEY ;; SELECT * FROM dd_t;
BEGIN ;; ALTER TABLE dd_order DROP CONSTRAINT dd_order_pkey;
BEGIN ;; ALTER TABLE dd_order DROP CONSTRAINT dd_order_pkey CASCADE ;; INSERT INTO dd_order VALUES (1) ;; SELECT * FROM dd_order;
BEGIN ;; ALTER TABLE dd_item DROP CONSTRAINT dd_item_pkey ;; INSERT INTO dd_item VALUES (NULL, 1);
BEGIN ;; ALTER TABLE dd_item ADD PRIMARY KEY (ord, product), DROP CONSTRAINT dd_item_pkey ;; INSERT INTO dd_item VALUES (1, 1);
BEGIN ;; ALTER TABLE dd_order ADD PRIMARY KEY (address);
BEGIN ;; ALTER TABLE dd_order DROP CONSTRAINT nothing;
BEGIN ;; ALTER TABLE dd_order DROP CONSTRAINT IF EXISTS nothing;
-- # renaming
BEGIN ;; ALTER TABLE dd_product RENAME TO dd_goods ;; ALTER TABLE dd_goods RENAME CONSTRAINT dd_product_pkey TO k ;; ALTER INDEX dd_product_name_key RENAME TO u ;; ALTER TABLE dd_goods RENAME CONSTRAINT dd_product_check TO c ;; SELECT conname FROM pg_constraint WHERE conrelid = 'dd_goods'::regclass;
BEGIN ;; ALTER TABLE dd_product RENAME TO dd_order;
BEGIN ;; ALTER TABLE dd_product RENAME CONSTRAINT dd_product_pkey TO dd_order;
BEGIN ;; ALTER TABLE dd_product RENAME CONSTRAINT dd_product_check TO dd_product_price_check;
BEGIN ;; ALTER TABLE dd_product OWNER TO dd_nobody;
BEGIN ;; ALTER TABLE dd_product OWNER TO CURRENT_USER;
-- # indexes
BEGIN ;; CREATE INDEX dd_i ON dd_product USING btree (name varchar_pattern_ops, price DESC NULLS LAST) INCLUDE (sale) WHERE price > 1 ;; SELECT pg_get_indexdef('dd_i'::regclass);
BEGIN ;; CREATE TABLE dd_t (j jsonb) ;; CREATE INDEX ON dd_t USING gin (j jsonb_path_ops) ;; CREATE INDEX ON dd_t ((j ->> 'a')) ;; SELECT indexdef FROM pg_indexes WHERE tablename = 'dd_t';
BEGIN ;; CREATE INDEX ON dd_order USING gin (address);
BEGIN ;; CREATE INDEX ON dd_order (colour);
BEGIN ;; CREATE INDEX ON dd_order ((now()));
BEGIN ;; CREATE INDEX dd_order_pkey ON dd_order (address);
BEGIN ;; CREATE INDEX IF NOT EXISTS dd_order_pkey ON dd_order (address);
BEGIN ;; CREATE INDEX CONCURRENTLY ON dd_order (address);
BEGIN ;; CREATE UNIQUE INDEX ON dd_item (qty);
BEGIN ;; CREATE UNIQUE INDEX ON dd_order (lower(address)) ;; INSERT INTO dd_order VALUES (4, 'a'), (5, 'A');
BEGIN ;; CREATE UNIQUE INDEX ON dd_order (lower(address)) ;; INSERT INTO dd_order VALUES (4, 'a'), (5, 'A'), (6, '12') ON CONFLICT DO NOTHING RETURNING id;
BEGIN ;; CREATE UNIQUE INDEX ON dd_order (address) WHERE id > 2 ;; INSERT INTO dd_order VALUES (4, '12'), (0, '12');
BEGIN ;; CREATE UNIQUE INDEX ON dd_order (address) WHERE id > 2 ;; INSERT INTO dd_order VALUES (4, '12') ;; UPDATE dd_order SET address = '12' WHERE id = 3;
BEGIN ;; CREATE UNIQUE INDEX dd_i ON dd_order (address) ;; DROP INDEX dd_i ;; INSERT INTO dd_order VALUES (4, '12');
BEGIN ;; CREATE UNIQUE INDEX dd_i ON dd_order (address) ;; CREATE TABLE dd_t (a text REFERENCES dd_order (address)) ;; DROP INDEX dd_i;
BEGIN ;; CREATE UNIQUE INDEX dd_i ON dd_order (address) ;; ALTER TABLE dd_order DROP CONSTRAINT dd_i;
BEGIN ;; DROP INDEX dd_order_pkey;
BEGIN ;; DROP INDEX dd_i;
BEGIN ;; DROP INDEX dd_order;
BEGIN ;; DROP INDEX IF EXISTS dd_i;
-- # dropping
BEGIN ;; DROP TABLE dd_product;
BEGIN ;; DROP TABLE dd_order, dd_product;
BEGIN ;; DROP TABLE dd_product, dd_order, dd_item ;; CREATE TABLE dd_item (a int) ;; SELECT * FROM dd_item;
BEGIN ;; DROP TABLE dd_product CASCADE ;; SELECT conname FROM pg_constraint WHERE conrelid = 'dd_item'::regclass;
BEGIN ;; CREATE TABLE dd_a (id int PRIMARY KEY) ;; CREATE TABLE dd_b (id int PRIMARY KEY REFERENCES dd_a) ;; ALTER TABLE dd_a ADD FOREIGN KEY (id) REFERENCES dd_b ;; DROP TABLE dd_a, dd_b;
BEGIN ;; DROP TABLE dd_nothing;
BEGIN ;; DROP TABLE dd_nowhere.t;
BEGIN ;; DROP TABLE IF EXISTS dd_order_pkey;
BEGIN ;; DROP VIEW IF EXISTS dd_order;
BEGIN ;; DROP SEQUENCE dd_order;
-- # schemas
BEGIN ;; CREATE SCHEMA dd_s ;; CREATE SCHEMA dd_s;
BEGIN ;; CREATE SCHEMA IF NOT EXISTS public;
BEGIN ;; CREATE SCHEMA pg_mine;
BEGIN ;; CREATE SCHEMA dd_s ;; SET LOCAL search_path = dd_none, dd_s, public ;; CREATE TABLE t (id serial) ;; INSERT INTO dd_s.t DEFAULT VALUES RETURNING *;
BEGIN ;; SET LOCAL search_path = '' ;; CREATE TABLE t (a int);
BEGIN ;; CREATE SCHEMA dd_s ;; CREATE TABLE dd_t (id serial) ;; ALTER TABLE dd_t SET SCHEMA dd_s ;; ALTER SCHEMA dd_s RENAME TO dd_r ;; INSERT INTO dd_r.dd_t DEFAULT VALUES RETURNING id, pg_get_serial_sequence('dd_r.dd_t', 'id');
BEGIN ;; CREATE SCHEMA dd_s ;; CREATE TABLE dd_s.t (a int) ;; DROP SCHEMA dd_s;
BEGIN ;; CREATE SCHEMA dd_s ;; ALTER TABLE dd_order SET SCHEMA dd_s ;; DROP SCHEMA dd_s CASCADE ;; INSERT INTO dd_item VALUES (1, 9);
BEGIN ;; DROP SCHEMA dd_s;
BEGIN ;; DROP SCHEMA IF EXISTS dd_s;
BEGIN ;; CREATE DATABASE dd_d;
-- # views
BEGIN ;; CREATE VIEW dd_v (n, title) AS SELECT no, name, price FROM dd_product WHERE name <> 'it''s \' ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT dd_order.* FROM dd_order ;; ALTER TABLE dd_order ADD x int ;; ALTER TABLE dd_order RENAME address TO place ;; ALTER TABLE dd_order RENAME TO dd_t ;; CREATE TABLE dd_order (a int) ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT address, qty FROM dd_order JOIN dd_item ON id = ord ;; ALTER TABLE dd_item ADD id int, ADD address text ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT o.*, count(qty) FROM dd_order o LEFT JOIN dd_item ON id = ord GROUP BY o.id ;; ALTER TABLE dd_order ADD x int ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS WITH dd_order AS (SELECT 1 AS é FROM"dd_item"i) SELECT * FROM dd_order ;; SET LOCAL search_path = '' ;; SELECT * FROM public.dd_v;
BEGIN ;; SET LOCAL TIME ZONE 'Asia/Tokyo' ;; CREATE VIEW dd_v AS SELECT timestamptz '2026-01-01' AS a, now() BETWEEN '2000-01-01' AND '2000-01-02' AS b ;; SET LOCAL TIME ZONE 'UTC' ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE VIEW dd_w AS SELECT * FROM dd_v ;; CREATE OR REPLACE VIEW dd_v AS SELECT 2 AS a, 3 AS b ;; ALTER VIEW dd_v RENAME COLUMN a TO c ;; SELECT * FROM dd_v, dd_w;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE OR REPLACE VIEW dd_v AS SELECT 1 AS b;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE OR REPLACE VIEW dd_v AS SELECT 1.0 AS a;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE VIEW dd_v AS SELECT 1 AS a;
BEGIN ;; CREATE OR REPLACE VIEW dd_order AS SELECT 1;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a, 2 AS a;
BEGIN ;; CREATE VIEW dd_v AS SELECT nothing FROM dd_order;
BEGIN ;; CREATE VIEW dd_v AS SELECT qty FROM dd_item ;; DROP TABLE dd_item;
BEGIN ;; CREATE VIEW dd_v AS SELECT qty FROM dd_item ;; CREATE VIEW dd_w AS TABLE dd_v ;; DROP TABLE dd_item CASCADE ;; SELECT * FROM dd_w;
BEGIN ;; CREATE VIEW dd_v AS SELECT qty FROM dd_item ;; ALTER TABLE dd_item DROP qty;
BEGIN ;; CREATE VIEW dd_v AS SELECT qty FROM dd_item ;; ALTER TABLE dd_item ALTER qty TYPE bigint;
BEGIN ;; CREATE VIEW dd_v AS SELECT id FROM dd_order ;; ALTER TABLE dd_order DROP address ;; SELECT * FROM dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; DROP TABLE dd_v;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; ALTER TABLE dd_v ADD x int;
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE INDEX ON dd_v (a);
BEGIN ;; CREATE VIEW dd_v AS SELECT 1 AS a ;; CREATE TABLE dd_t (a int REFERENCES dd_v);
BEGIN ;; CREATE VIEW dd_v AS SELECT * FROM dd_order WITH CHECK OPTION; -- refused
-- # comments and privileges
BEGIN ;; COMMENT ON TABLE dd_order IS 'a' ;; COMMENT ON COLUMN public.dd_order.address IS 'b' ;; COMMENT ON COLUMN dd_order.id IS '' ;; SELECT obj_description('dd_order'::regclass, 'pg_class'), col_description('dd_order'::regclass, 1), col_description('dd_order'::regclass, 2);
BEGIN ;; COMMENT ON CONSTRAINT dd_order_pkey ON dd_order IS 'a' ;; SELECT obj_description(oid, 'pg_constraint') FROM pg_constraint WHERE conname = 'dd_order_pkey';
BEGIN ;; COMMENT ON COLUMN dd_order.nothing IS 'a';
BEGIN ;; COMMENT ON VIEW dd_order IS 'a';
BEGIN ;; GRANT SELECT, INSERT ON dd_order, dd_item TO PUBLIC ;; REVOKE INSERT ON TABLE dd_order FROM PUBLIC ;; SELECT table_name, privilege_type FROM information_schema.table_privileges WHERE grantee = 'PUBLIC' AND table_name LIKE 'dd\_%';
BEGIN ;; GRANT USAGE ON SCHEMA public TO PUBLIC ;; GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO PUBLIC;
BEGIN ;; GRANT SELECT ON dd_order TO dd_nobody;
BEGIN ;; GRANT SELECT ON dd_nothing TO PUBLIC;
BEGIN ;; GRANT USAGE ON dd_order TO PUBLIC;
BEGIN ;; GRANT SELECT (id) ON dd_order TO PUBLIC; -- refused
BEGIN ;; GRANT TRUNCATE ON dd_order TO PUBLIC; -- refused
BEGIN ;; GRANT SELECT ON dd_order TO CURRENT_USER WITH GRANT OPTION; -- refused
BEGIN ;; REVOKE DELETE ON dd_order FROM CURRENT_USER; -- refused
-- # committed, so that the ledger checks them too
CREATE TABLE dd_c (a int, b text DEFAULT 'x') ;; INSERT INTO dd_c VALUES (1), (2) ;; ALTER TABLE dd_c ADD PRIMARY KEY (a), ADD c serial, ADD d numeric DEFAULT 1.50 ;; SELECT * FROM dd_c;
ALTER TABLE dd_c ALTER a TYPE text USING 'k' || a, ALTER d TYPE int, DROP b ;; SELECT * FROM dd_c WHERE a = 'k2';
CREATE TABLE dd_d (a int PRIMARY KEY, b text REFERENCES dd_c) ;; INSERT INTO dd_d VALUES (1, 'k1'), (2, 'k2') ;; ALTER TABLE dd_d ALTER a TYPE numeric USING a + 1 ;; ALTER TABLE dd_d DROP CONSTRAINT dd_d_pkey ;; INSERT INTO dd_d VALUES (2) ;; SELECT * FROM dd_d;
CREATE UNIQUE INDEX CONCURRENTLY dd_u ON dd_d (upper(b)) WHERE a > 0 ;; INSERT INTO dd_d VALUES (5, 'k1');
BEGIN ;; ALTER TABLE dd_c RENAME TO dd_e ;; ALTER TABLE dd_d RENAME TO dd_c ;; ALTER TABLE dd_e RENAME TO dd_d ;; TRUNCATE dd_c ;; ALTER TABLE dd_c ADD PRIMARY KEY (a) ;; INSERT INTO dd_c VALUES (1, 'k1') ;; COMMIT ;; SELECT * FROM dd_c JOIN dd_d ON b = dd_d.a;
DROP TABLE dd_d CASCADE ;; DROP TABLE dd_c ;; SELECT count(*) FROM pg_class WHERE relname LIKE 'dd\_c%';
-- # keys
BEGIN ;; CREATE TABLE dd_t (id int PRIMARY KEY, b text) ;; CREATE VIEW dd_v AS SELECT id, count(*), b FROM dd_t GROUP BY id ;; ALTER TABLE dd_t DROP CONSTRAINT dd_t_pkey;
BEGIN ;; CREATE TABLE dd_t (id int PRIMARY KEY, b text) ;; CREATE VIEW dd_v AS SELECT id, count(*), max(b) FROM dd_t GROUP BY id ;; ALTER TABLE dd_t DROP CONSTRAINT dd_t_pkey ;; SELECT * FROM dd_v;
BEGIN ;; CREATE TABLE dd_t (id int PRIMARY KEY, b text) ;; CREATE VIEW dd_v AS SELECT id, count(*), b FROM dd_t GROUP BY id ;; ALTER TABLE dd_t DROP CONSTRAINT dd_t_pkey CASCADE ;; SELECT to_regclass('dd_v');
BEGIN ;; CREATE TABLE dd_t (c char(3) PRIMARY KEY, v varchar(5) REFERENCES dd_t) ;; INSERT INTO dd_t VALUES ('a', 'a '); -- refused
BEGIN ;; CREATE TABLE dd_t (c char(3) PRIMARY KEY, v varchar(5) REFERENCES dd_t) ;; INSERT INTO dd_t VALUES ('a', 'b ');
BEGIN ;; CREATE TABLE dd_t (a int) ;; CREATE UNIQUE INDEX dd_i ON dd_t (a) ;; INSERT INTO dd_t VALUES (1) ON CONFLICT ON CONSTRAINT dd_i DO NOTHING;
BEGIN ;; CREATE TABLE dd_t (name text, folded text GENERATED ALWAYS AS (lower(name)) STORED UNIQUE) ;; INSERT INTO dd_t VALUES ('Иван'), ('ИВАН');
