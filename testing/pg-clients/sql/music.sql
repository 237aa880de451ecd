-- The constructs of the Chinook sample database.
DROP DATABASE IF EXISTS music;
CREATE DATABASE music;
\c music;

/* Tables */
CREATE TABLE band
(
    band_id INT NOT NULL,
    name VARCHAR(120),
    founded TIMESTAMP,
    successor INT,
    CONSTRAINT band_pkey PRIMARY KEY  (band_id)
);
CREATE TABLE song
(
    song_id INT GENERATED ALWAYS AS IDENTITY,
    band_id INT NOT NULL,
    price NUMERIC(10,2) NOT NULL,
    CONSTRAINT song_pkey PRIMARY KEY  (song_id)
);
ALTER TABLE song ADD CONSTRAINT song_band_id_fkey
    FOREIGN KEY (band_id) REFERENCES band (band_id) ON DELETE NO ACTION ON UPDATE NO ACTION;
ALTER TABLE band ADD CONSTRAINT band_successor_fkey
    FOREIGN KEY (successor) REFERENCES band (band_id) ON DELETE NO ACTION ON UPDATE NO ACTION;
CREATE INDEX song_band_id_idx ON song (band_id);

INSERT INTO band (band_id, name, founded, successor) VALUES
    (1, N'Os Três Irmãos', '1971/3/9', 2),
    (2, N'Ledger''s \ Sons ', '2004/11/30', NULL);
INSERT INTO song (band_id, price) VALUES
    (1, 0.99),
    (2, 1.5);
