"""The query engine, a clean room workload that answers approved queries about people: `python3 -m answers`.

`tables` reads the owners' descriptions, and `database` stores the rows. `people_3` parses the query language,
computes the aggregates and adds the noise, and `approved` joins an analysis with its charge. `room` takes the queries
from the sidecar, `try_out` runs an analysis on synthetic rows, and `accuracy` reports its margins of error before it
is approved. `changes` finds the analyses that a table's new description stops.

Invariants:

- No row is read until the query has been started, which charges the budget. Every outcome then produces an answer.
- A person's contribution is computed from that person's rows alone, and is then bounded to an agreed number of groups.
  The noise covers any change to one person, in any table (`people_3.noise.squared_sensitivity`).
- An analysis charges rho, and the engine checks the budget's unit itself (`approved`). The shares of the charge depend
  only on the plan, and add up to at most the charge.
- Everything that leaves the clean room is computed from noisy numbers, or is a message that contains no row data.
  Totals and shares use only the groups that are shown, so they do not reveal hidden groups.
- Each person's rows are capped while a table is loaded, and SQL statements use only full joins. As a result, no
  individual's data can influence whether a table is read.
- All answers to an analysis have the same length, including failures. The time at which an answer is released is
  derived from the file sizes and measured from the budget charge.
"""

__version__ = "0.1.3"
