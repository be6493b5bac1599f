"""Rewrites a statement that reads files itself, so that DuckDB takes the types from all rows of all files.

By default, DuckDB takes them from a sample of a text file or from the first Parquet file, and rounds later values to
fit. It has no setting that changes this.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import pairwise

import duckdb
from cgs_script_text import identifier, literal

_READER = re.compile(r"(read|sniff)_(single_)?(csv|json|ndjson)(_auto|_file)?", re.IGNORECASE)
_PARQUET_READERS = ("read_parquet", "parquet_scan")
_PARQUET_FILES = re.compile(r"[*?[].*\.parquet$", re.IGNORECASE)
_TEXT_FILE = re.compile(r"\.([ct]sv|jsonl?|ndjson)(\.gz|\.zst)?$", re.IGNORECASE)
_READ_IN_STRING = re.compile(rf"\.([ct]sv|jsonl?|ndjson)(\.gz|\.zst)?(['\"]|$)|\b{_READER.pattern}\s*\(", re.IGNORECASE)
_WHOLE_FILE = re.compile(r"\bsample_size\s*:?=>?\s*-1", re.IGNORECASE)


@dataclass(frozen=True)
class _Token:
    #: Offsets in the statement's UTF-8 encoding.
    start: int
    end: int
    text: str
    is_string: bool

    @property
    def name(self) -> str:
        """Returns the text without an identifier's quotes."""
        return self.text[1:-1].replace('""', '"') if self.text.startswith('"') else self.text

    @property
    def word(self) -> str:
        return self.name.lower()


@dataclass(frozen=True, order=True)
class _Edit:
    start: int
    end: int
    text: str

    def apply(self, query: str) -> str:
        encoded = query.encode()
        return encoded[: self.start].decode() + self.text + encoded[self.end :].decode()


def without_sampling(connection: duckdb.DuckDBPyConnection, query: str) -> str:
    """Returns the statement with options that turn sampling off, except where it sets those options itself."""
    tokens = _tokens(query)
    for edit in sorted(
        [*_call_edits(tokens), *_copy_edits(tokens), *_file_edits(connection, query, tokens)], reverse=True
    ):
        query = edit.apply(query)
    return query


def reads_indirectly(script: str, parameters: dict[str, object]) -> bool:
    """Returns whether the script may pass a text file to `query` or `query_table`, where it cannot be rewritten."""
    tokens = _tokens(script)
    if not any(name.word in ("query", "query_table") and after.text == "(" for name, after in pairwise(tokens)):
        return False
    readers = [index for index in _calls(tokens) if tokens[index].word.startswith(("read_", "sniff_"))]
    arguments = {position for index in readers for position in range(index, _top_level(tokens, index + 1)[-1])}
    texts = [
        token.text if token.is_string else str(parameters.get(token.name, "")) if before.text == "$" else ""
        for index, (before, token) in enumerate(pairwise(tokens), 1)
        if index not in arguments and before.word not in ("from", "join", "to")
    ]
    return any(_READ_IN_STRING.search(text) and not _WHOLE_FILE.search(text) for text in texts)


def _tokens(query: str) -> list[_Token]:
    """Returns the tokens other than comments."""
    encoded = query.encode()
    tokens = []
    for (start, kind), (end, _) in pairwise([*duckdb.tokenize(query), (len(encoded), None)]):
        text = encoded[start:end].rstrip()
        if kind != duckdb.token_type.comment:
            tokens.append(_Token(start, start + len(text), text.decode(), kind == duckdb.token_type.string_const))
    return tokens


def _calls(tokens: list[_Token]) -> Iterator[int]:
    """Yields the position of each name that a parenthesis follows, unless the statement defines that name."""
    for index in range(1, len(tokens) - 1):
        if tokens[index + 1].text == "(" and tokens[index - 1].word not in ("macro", "function", "table", "into"):
            yield index


def _top_level(tokens: list[_Token], opening: int) -> list[int]:
    """Returns the positions from a parenthesis to the one that closes it, without what is nested between them."""
    positions, depth = [], 0
    for index in range(opening, len(tokens)):
        depth += (tokens[index].text in ("(", "[", "{")) - (tokens[index].text in (")", "]", "}"))
        if depth <= 1:
            positions.append(index)
        if depth == 0:
            break
    return positions


def _options(reader: str, given: set[str]) -> str:
    if reader in _PARQUET_READERS:
        return "" if given & {"union_by_name", "schema"} else "union_by_name = true"
    names = ("sample_size", "files_to_sniff" if "csv" in reader else "maximum_sample_files")
    return ", ".join(f"{name} = -1" for name in names if name not in given)


def _call_edits(tokens: list[_Token]) -> Iterator[_Edit]:
    """Adds the options to calls such as `read_csv(...)`."""
    for index in _calls(tokens):
        if _READER.fullmatch(tokens[index].name) or tokens[index].word in _PARQUET_READERS:
            *inner, closing = _top_level(tokens, index + 1)
            given = {tokens[position + 1].word for position in inner if tokens[position].text == ","}
            last = tokens[closing - 1]
            if options := _options(tokens[index].word, given):
                yield _Edit(last.end, last.end, f" {options}" if last.text in ("(", ",") else f", {options}")


def _copy_edits(tokens: list[_Token]) -> Iterator[_Edit]:
    """Adds the option to `COPY ... FROM` a CSV file. The table gives the types, but the quoting is detected."""
    if not tokens or tokens[0].word != "copy":
        return
    words = [token.word.strip("'") for token in tokens if token.text != ";"]
    if "from" not in words or "to" in words or "sample_size" in words:
        return
    file, *options = words[words.index("from") + 1 :]
    if dict(pairwise(options)).get("format", "csv" if re.search(r"\.[ct]sv(\.gz|\.zst)?$", file) else "") != "csv":
        return
    last = tokens[len(words) - 1]
    if not options:
        yield _Edit(last.end, last.end, " (SAMPLE_SIZE -1)")
    elif options[0] == "(" or options[:2] == ["with", "("]:
        yield _Edit(last.start, last.start, " SAMPLE_SIZE -1" if options[-2] == "," else ", SAMPLE_SIZE -1")


def _file_edits(connection: duckdb.DuckDBPyConnection, query: str, tokens: list[_Token]) -> Iterator[_Edit]:
    """Replaces each file name that is used as a table by a call, with the alias that DuckDB gives the file."""
    for before, first, last, path in _file_names(connection, tokens):
        reader = "read_csv" if path.lower().removesuffix(".gz").removesuffix(".zst").endswith("sv") else "read_json"
        reader = "read_parquet" if _PARQUET_FILES.search(path) else reader
        call = f"{reader}({literal(path)}, {_options(reader, set())})"
        stem = next(part for part in path.rpartition("/")[2].split(".") if part)
        alias = identifier(path if re.search(r"[*?[]", path) else stem)
        aliased = f"{call} AS {alias}"
        # The parser decides whether the name is a table, which a join can replace, and whether it lacks an alias.
        if _parses(connection, _Edit(first.start, last.end, " (a CROSS JOIN b) ").apply(query)):
            edits = [_Edit(first.start, last.end, f" {table} ") for table in (aliased, call)]
        # These accept a table's name or a query, but not a call.
        elif before.word == "table":
            edits = [_Edit(before.start, last.end, f" FROM {aliased} ")]
        elif before.word in ("describe", "desc", "show", "summarize", "copy"):
            edits = [_Edit(first.start, last.end, f" (FROM {aliased}) ")]
        else:
            continue
        yield from [edit for edit in edits if _parses(connection, edit.apply(query))][:1]


def _file_names(
    connection: duckdb.DuckDBPyConnection, tokens: list[_Token]
) -> Iterator[tuple[_Token, _Token, _Token, str]]:
    """Yields each string or name of files to rewrite: the token before it, its first and last, and the path."""
    for index, (before, first) in enumerate(pairwise(tokens), 1):
        if before.text in (".", "$") or not (first.is_string or first.text[0] == '"' or first.text.isidentifier()):
            continue
        end = index
        while end + 2 < len(tokens) and tokens[end + 1].text == ".":
            end += 2
        parts = tokens[index : end + 1 : 2]
        if not re.search(r"\.([ct]sv|(nd)?json|parquet)", ".".join(part.word for part in parts)):
            continue
        path = ".".join(
            connection.execute(f"SELECT {part.text}").fetchall()[0][0] if part.is_string else part.name
            for part in parts
        )
        if not (_TEXT_FILE.search(path) or _PARQUET_FILES.search(path)) or _is_table(connection, tokens, path):
            continue
        # DuckDB reads `x.csv` as a file, but it can also be a table in a schema.
        if end == index or connection.execute("FROM glob(?)", [path]).fetchall():
            yield before, first, tokens[end], path


def _is_table(connection: duckdb.DuckDBPyConnection, tokens: list[_Token], name: str) -> bool:
    """Returns whether a table, a view or a `WITH` clause has the name, which then does not refer to a file."""
    for index, token in enumerate(tokens[:-1]):
        if token.word == name.lower() and tokens[index - 1].word in ("with", "recursive", ","):
            after = _top_level(tokens, index + 1)[-1] + 1 if tokens[index + 1].text == "(" else index + 1
            if [word.word for word in tokens[after : after + 2]] in (
                ["as", "("],
                ["as", "materialized"],
                ["as", "not"],
            ):
                return True
    tables = "FROM information_schema.tables WHERE lower(table_name) = lower(?)"
    return bool(connection.execute(tables, [name]).fetchall())


def _parses(connection: duckdb.DuckDBPyConnection, query: str) -> bool:
    try:
        connection.extract_statements(query)
    except duckdb.ParserException:
        return False
    return True
