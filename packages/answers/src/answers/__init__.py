"""The program of a clean room that answers approved questions about people: `python3 -m answers`.

`language` reads an analysis in words, `tables` the descriptions of the owners. `database` has the rows, and `queries`
counts exactly. `noise` makes the counts differentially private, and `answer` writes what the asker reads. `room` takes
the questions from the sidecar, and `try_out` computes on made-up rows instead. `accuracy` reports the margins of error
of an analysis before it is approved.
"""

__version__ = "0.1.0"
