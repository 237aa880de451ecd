CREATE SEQUENCE customer_seq START WITH 1 INCREMENT BY 50;
CREATE TABLE customer (
  id bigint NOT NULL,
  first_name varchar(255),
  last_name varchar(100) NOT NULL,
  PRIMARY KEY (id)
);
INSERT INTO customer VALUES (1000000, 'Kim', 'Bauer');
