"""Inputs that DuckDB and Spark must read alike, with the right results."""

from dataclasses import dataclass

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


@dataclass
class RawCase:
    """A query with one value, on raw inputs. The first input is `name`, for which the log must have `warning`."""

    name: str
    #: The content of a CSV file, or the queries for the parts of a Parquet data set.
    content: str | dict[str, str]
    query: str
    expected: str
    #: An empty warning is optional, and `None` forbids any.
    warning: str | None = None


RAW_CASES = [
    RawCase(
        "times",
        "zulu,shifted,paid,dose\n"
        "2026-03-01T08:00:00Z,2026-03-01T13:00:00+02:00,12/25/2025,.5\n"
        "2026-03-01T20:00:00Z,2026-03-01T11:00:00-05:00,01/15/2026,9.5\n"
        "2026-03-02T02:00:00Z,2026-03-01T09:00:00+00:00,9/30/2025,12.5\n",
        "concat_ws(' ', count_if(zulu >= '2026-03-01 12:00:00'), count_if(shifted >= '2026-03-01 12:00:00'), "
        "count_if(paid >= '2026-01-01'), count_if(dose > '9.5')) FROM times",
        "2 1 1 1",
        "",
    ),
    RawCase(
        "ambiguous",
        "n,billed\n1,12/01/2025\n2,01/02/2026\n",
        "count_if(billed >= '2000-01-01' OR n > 0) FROM ambiguous",
        "2",
        "column 2 (billed) is read",
    ),
    RawCase(
        "months",
        "iso,named,slashed\n2024-01-31,31 Jan 2024,2024/01/31\n2024-02-01,1 Feb 2024,2024/02/01\n",
        "count_if(CAST(named AS STRING) LIKE '%Jan 2024' AND slashed < '2024-02-01') FROM months",
        "1",
        "column 2 (named) is read as text",
    ),
    RawCase("headless", "1,heart,70\n2,lungs,71\n", "sum(column2) FROM headless", "141", "read as a row"),
    RawCase(
        "padded",
        "visit, ward,town,remark\n1, heart,Bern  ,a \n2, lungs,Zurich,bcd\n,,,\n",
        "concat_ws(' ', count(*), count_if(ward = ' heart' AND town = 'Bern  '), count_if(remark = 'a')) FROM padded",
        "3 1 0",
        "2 (ward), 3 (town), 4 (remark) has values that start or end with a space",
    ),
    RawCase(
        "aligned",
        "size,began\n  9, 2024-01-31\n 10, 2024-02-01\n",
        "count_if(size > '9' AND began >= '2024-02-01') FROM aligned",
        "1",
        "",
    ),
    # An approved script can already work around a column of text.
    RawCase(
        "parsed",
        "n,written\n1,31 Jan 2024\n",
        "max(substr(w, 4, 3)) FROM (SELECT written AS w FROM parsed) AS p",
        "Jan",
        "column 2 (written) is read as text",
    ),
    RawCase(
        "unsure",
        'gaps,commas,twins\n9,"1,5",250.1\nNA,"2,5",250.10\n10,"3,5",3\n',
        "concat_ws(' ', count(gaps), count(commas), count(DISTINCT twins)) FROM unsure",
        "3 3 3",
        "(gaps), 2 (commas) is read as text",
    ),
    RawCase(
        "widened",
        {"year=1/a.parquet": "SELECT 0::BIGINT AS cost", "year=2/b.parquet": "SELECT 0.4 AS cost FROM range(45)"},
        "concat_ws(' ', sum(cost), max(year)) FROM widened",
        "18.0 2",
    ),
    RawCase(
        "codes",
        "person,n\n007,1\n0007,1\n12,1\n",
        "count(*) FROM codes JOIN numbers USING (person)",
        "3",
        "column 1 (person) has leading zeros",
    ),
    RawCase(
        "numbers",
        {"zip=02134/a.parquet": "SELECT unnest([7, 12]) AS person, 2134 AS area"},
        "count(*) FROM numbers AS x JOIN codes c ON x.zip = c.n + 2133 WHERE x.person > 7",
        "3",
        "(zip) has codes with leading zeros",
    ),
]
RAW_QUERY = "SELECT " + ",\n".join(f"(SELECT {case.query}) AS {case.name}_value" for case in RAW_CASES)


def write_raw_inputs(directory):
    """Returns the inputs of `RAW_QUERY`, by their file names."""
    inputs = {}
    for case in RAW_CASES:
        path = directory / (f"{case.name}.csv" if isinstance(case.content, str) else case.name)
        inputs[path.name] = path
        if isinstance(case.content, str):
            path.write_text(case.content)
            continue
        for name, query in case.content.items():
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            duckdb.sql(query).write_parquet(str(path / name))
    return inputs


def check_raw_run(result, log):
    assert result.splitlines()[1].split(",") == [case.expected for case in RAW_CASES], log
    for case in RAW_CASES:
        lines = "\n".join(line for line in log.splitlines() if line.startswith(f"Input {case.name}"))
        if case.warning != "":
            assert case.warning in lines and "cgs data provide --table" in lines if case.warning else not lines, log
    assert "padded: lines that consist only of separators are counted as rows" in log
    assert not any(value in log for value in ("heart", "Bern", "007", "2024", "250"))
