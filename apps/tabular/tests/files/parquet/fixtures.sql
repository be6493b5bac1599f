-- Run in DuckDB, in this directory, to write the Parquet fixtures again.
SET TimeZone = 'UTC';
CREATE TABLE typed AS
SELECT id::UBIGINT AS id, day::DATE AS day, seen::TIMESTAMPTZ AS seen, wall::TIMESTAMP_NS AS wall,
    price::DECIMAL(20, 3) AS price, dose::FLOAT AS dose, paid, ward, unhex(sha256(email)) AS email_hash,
    id::DOUBLE AS rounded
FROM (VALUES
    (18446744073709551615, '1969-12-31', '2025-03-01 02:00:00+00', '1969-12-31 23:59:59.5', 1.234, 0.1, true, 'Köln', 'ann@ada.example'),
    (2, NULL, NULL, NULL, -0.05, 1001, false, E'Bad\r\nEms', 'bob@ada.example'),
    (3, '10000-01-01', '2025-03-01 12:00:00+00', '2025-03-01 02:00:00', NULL, NULL, NULL, NULL, '')
) AS rows(id, day, seen, wall, price, dose, paid, ward, email);
COPY typed TO 'snappy.parquet' (COMPRESSION snappy);
COPY typed TO 'gzip.parquet' (COMPRESSION gzip);
COPY typed TO 'zstd.parquet' (COMPRESSION zstd, PARQUET_VERSION v2);
COPY typed TO 'lz4.parquet' (COMPRESSION lz4);
COPY typed TO 'brotli.parquet' (COMPRESSION brotli);
COPY (SELECT 1 AS id, [1, 2] AS codes, INTERVAL 1 DAY AS stay) TO 'nested.parquet';
COPY (FROM (VALUES ([1, 2], 1, ''), (NULL, 2, NULL)) AS rows(codes, id, note)) TO 'lists.parquet';
COPY (SELECT 1 AS id, 90000000::BIGINT AS stay) TO 'spark.parquet' (KV_METADATA {
    'org.apache.spark.sql.parquet.row.metadata': '{"fields":[{"name":"stay","type":"interval day to second"}]}'
});
COPY (SELECT 1 AS id, TIME '00:01:30' AS stay) TO 'fastparquet.parquet' (KV_METADATA {
    pandas: '{"columns":[{"name":"stay","numpy_type":"timedelta64[ns]"}]}'
});
-- The first file claims a page of 150 MB, and the second has 60 million rows.
COPY (SELECT repeat('a', 150000000) AS id) TO 'large-page.parquet' (COMPRESSION zstd);
COPY (SELECT 1 AS id FROM range(60000000)) TO 'many-rows.parquet' (ROW_GROUP_SIZE 60000000, COMPRESSION zstd);
