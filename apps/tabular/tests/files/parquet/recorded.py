"""Run with pandas and PyArrow, in this directory, to write the files with recorded types again."""

import pandas as pd

days = pd.DatetimeIndex(["2025-02-01"] * 50)
columns = {
    "tags": [{"a": [1], "b": 2}] * 50,
    "email": [f"p{person}@ada.example" for person in range(50)],
    "seen": days.tz_localize("Europe/Berlin"),
    "wall": days,
    "day": days.to_period("D"),
    "week": days.to_period("W-WED"),
    "quarter": days.to_period("Q-FEB"),
    "stay": pd.to_timedelta(["2 days"] * 50).as_unit("ms"),
}
pd.DataFrame(columns).to_parquet(
    "recorded.parquet",
    compression="brotli",
    data_page_version="2.0",
    use_deprecated_int96_timestamps=True,
    write_statistics=False,
)
for name, start in (("untyped", None), ("zoned", columns["seen"])):
    part = pd.DataFrame({"email": columns["email"], "start": start, "end": None})
    part.to_parquet(f"{name}.parquet", write_statistics=False)
