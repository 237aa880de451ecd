-- The constructs of the Northwind sample database.
SET statement_timeout = 0;
SET lock_timeout = 0;
SET client_encoding = 'UTF8';
SET standard_conforming_strings = on;
SET check_function_bodies = false;
SET client_min_messages = warning;
SET default_tablespace = '';
SET default_with_oids = false;

DROP TABLE IF EXISTS shipments;
DROP TABLE IF EXISTS ports;
CREATE TABLE ports (code bpchar NOT NULL, name character varying(15) NOT NULL, map bytea);
CREATE TABLE shipments (number smallint NOT NULL, port bpchar, sent date, freight real, notes text);

INSERT INTO ports VALUES ('KOB', 'Kōbe', '\x');
INSERT INTO ports VALUES ('HAM', 'Hamburg', NULL);
INSERT INTO shipments VALUES (1, 'KOB', '1997-02-03', 17.4500008, 'Pier 4\nGate 2');
INSERT INTO shipments VALUES (2, NULL, NULL, 0.150000006, NULL);

ALTER TABLE ONLY ports
    ADD CONSTRAINT pk_ports PRIMARY KEY (code);
ALTER TABLE ONLY shipments
    ADD CONSTRAINT pk_shipments PRIMARY KEY (number);
ALTER TABLE ONLY shipments
    ADD CONSTRAINT fk_shipments_ports FOREIGN KEY (port) REFERENCES ports;
