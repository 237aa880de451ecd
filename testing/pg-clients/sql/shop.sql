-- One object of each kind that pg_dump must reproduce.
CREATE SCHEMA sales;
COMMENT ON SCHEMA sales IS 'Orders';
CREATE SEQUENCE ticket START 100 INCREMENT 10;
CREATE TYPE sales."Tier" AS ENUM ('silver', 'gold');
ALTER TYPE sales."Tier" ADD VALUE 'won''t buy' BEFORE 'silver';
COMMENT ON TYPE sales."Tier" IS 'Loyalty';
CREATE TABLE users (
  id serial PRIMARY KEY,
  email varchar(80) NOT NULL UNIQUE,
  obsolete int,
  tier sales."Tier" DEFAULT 'silver' CHECK (tier > 'won''t buy'),
  tiers sales."Tier"[] DEFAULT '{gold,won''t buy}',
  country char(2) DEFAULT 'JP',
  joined timestamptz NOT NULL DEFAULT now(),
  settings jsonb DEFAULT '{}');
ALTER TABLE users DROP COLUMN obsolete;
CREATE TABLE sales."Orders" (
  id bigint GENERATED ALWAYS AS IDENTITY (START 5) PRIMARY KEY,
  buyer int NOT NULL REFERENCES users ON DELETE CASCADE ON UPDATE CASCADE DEFERRABLE,
  ticket bigint DEFAULT nextval('ticket'),
  net numeric(12, 2) NOT NULL CHECK (net > 0),
  gross numeric GENERATED ALWAYS AS (net * 1.1) STORED,
  status text DEFAULT 'open' CHECK (status IN ('open', 'paid')),
  UNIQUE (buyer, ticket));
CREATE TABLE events (at timestamp(3), day date, took interval, ratio float8, code uuid, raw bytea, tags text[], seen boolean);
CREATE INDEX ON sales."Orders" (net DESC, buyer) WHERE status = 'open';
CREATE UNIQUE INDEX users_email_lower ON users (lower(email));
CREATE INDEX users_email_like ON users (email varchar_pattern_ops);
CREATE VIEW sales.totals AS SELECT u.id, u.email, sum(o.net) AS net FROM users u JOIN sales."Orders" o ON o.buyer = u.id GROUP BY u.id, u.email;
CREATE VIEW big_buyers AS SELECT * FROM sales.totals WHERE net > 100;
CREATE VIEW best AS SELECT id, tier FROM users WHERE tier = 'gold'::sales."Tier";
CREATE VIEW tickets AS SELECT nextval('ticket');
COMMENT ON TABLE users IS 'Buyers'' accounts';
COMMENT ON COLUMN users.country IS 'ISO 3166';
GRANT SELECT ON users TO PUBLIC;

INSERT INTO users (email, joined) VALUES ('ann@example.com', '2026-01-31 12:00+09'), (E'tab\t\\@example.com', '2026-02-01Z');
INSERT INTO sales."Orders" (buyer, net) VALUES (1, 120.5), (2, 3);
INSERT INTO events VALUES
  ('2026-01-02 03:04:05.678', '2026-04-01', '1 month 2 days', 0.1, '6ec0bd7f-11c0-43da-975e-2a8ad9ebae0b', '\x00ff', '{a,"b c"}', true),
  (NULL, NULL, NULL, 'NaN', NULL, NULL, NULL, NULL),
  (NULL, NULL, NULL, 'NaN', NULL, NULL, NULL, NULL);
