-- Both inputs are directories: a publisher's CSV exports, and an advertiser's Parquet table, partitioned by year.
SELECT year, sum(amount) AS revenue
FROM purchases
WHERE person IN (SELECT person FROM impressions)
GROUP BY ALL;
