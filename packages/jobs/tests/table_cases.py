"""Inputs that DuckDB and Spark must read alike, with the right results."""

import duckdb

COLUMNS = """
    id BIGINT, code TEXT, amount DECIMAL(18, 2), whole DECIMAL(9, 0), wide DECIMAL(38, 0), small TINYINT, ratio FLOAT,
    flag BOOLEAN, day DATE, clock TIMESTAMP, instant TIMESTAMPTZ
"""
PARTS = {
    "code=x/[a].parquet": f"""
        ({2**53 + 1}, '007', 1.14, 1, '{10**30 + 1}', 100, 0.5, true, '2026-03-01', '2026-03-01 10:00:00.000001',
        '2026-03-01 10:00:00+02')
    """,
    "year=1/b.parquet": f"""
        (2, '7', 0.10, 2, 2, 101, 1.5, false, '0001-01-01', '1500-01-01 00:00:00', '1500-01-01 00:00:00+00'),
        ({", ".join(["NULL"] * 11)})
    """,
    "empty.parquet": None,
}
TABLE_QUERY = """
SELECT count(*), max(id), min(code), sum(amount), sum(wide), sum(small), sum(ratio), count_if(flag), min(day),
    min(clock), max(clock), max(hour(instant)), count_if(instant < clock), count_if(instant = '2026-03-01 08:00:00')
FROM claims
"""
TABLE_RESULT = (
    f"3,{2**53 + 1},007,1.24,{10**30 + 3},201,2.0,1,0001-01-01,1500-01-01 00:00:00,2026-03-01 10:00:00.000001,8,1,1\n"
)


def write_table(directory):
    """Writes an imported table whose directories look like partitions."""
    for name, rows in PARTS.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        with duckdb.connect() as connection:
            connection.execute(f"CREATE TABLE part ({COLUMNS})")
            if rows:
                connection.execute(f"INSERT INTO part VALUES {rows}")
            connection.table("part").write_parquet(str(directory / name))
