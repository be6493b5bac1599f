"""Splits a script into statements that keep their places, so that every location in DuckDB refers to the script."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import groupby, pairwise

import duckdb

from ..inside.cgs_script_text import literal

#: Spaces before the script, which leave room for a prefix such as EXPLAIN.
_MARGIN = 32
_MODIFIERS = {"create", "or", "replace", "temp", "temporary", "recursive", "unique", "if", "not", "exists"}
_QUERY_VERBS = {
    *("select", "from", "with", "(", "values", "table", "pivot", "unpivot", "describe", "summarize"),
    *("insert", "update", "delete", "merge"),
}
_NAME = r'(?:[^\W\d][\w$]*|"(?:[^"]|"")+")'
_REFERENCE = re.compile(rf"(?:{_NAME}\s*\.\s*)*({_NAME})")
_SPARK_TOKEN = re.compile(r"""--.*|/\*(?s:.*?)\*/|[rR]'[^']*'|[rR]"[^"]*"|(['"])(?s:\\.|[^\\])*?\1|`[^`]*`|::|:?\w+""")


@dataclass(frozen=True)
class Token:
    """A word, literal or operator. Like DuckDB's locations, its offsets count bytes."""

    start: int
    end: int
    text: str

    @property
    def word(self) -> str:
        """The text in lower case, with any quotes, so that only a keyword equals a keyword."""
        return self.text.lower()

    @property
    def name(self) -> str:
        return _unquoted(self.text).lower()


@dataclass(frozen=True)
class Statement:
    """The tokens between two semicolons."""

    tokens: list[Token]

    @property
    def verb(self) -> str:
        return self.tokens[0].word

    @property
    def created(self) -> tuple[str, str | None]:
        """The kind of object that a CREATE statement defines, and its name unless that includes a schema."""
        head = [token for token in self.tokens[:12] if token.word not in _MODIFIERS]
        if self.verb != "create" or len(head) < 3:
            return "", None
        return head[0].word, None if head[2].text == "." else head[1].name

    @property
    def query(self) -> list[Token]:
        """The part that reads tables. It is empty unless the statement is, copies or stores a query."""
        if self.verb in _QUERY_VERBS:
            return self.tokens
        if self.verb == "copy" and self.outermost("(") == 1:
            return self.tokens[2 : self.outermost(")")]
        start = self.outermost("as") if self.created[0] in ("table", "view") else None
        return self.tokens[start + 1 :] if start else []

    def outermost(self, word: str) -> int | None:
        """Returns the index of the first such word that no parentheses enclose."""
        depth = 0
        for index, token in enumerate(self.tokens):
            depth -= token.text == ")"
            if depth == 0 and token.word == word:
                return index
            depth += token.text == "("
        return None


class SqlText:
    """A script in DuckDB's syntax, with an example value for each parameter."""

    def __init__(self, text: str, parameters: Mapping[str, object]) -> None:
        literals = {name: f"({literal(v) if isinstance(v, str) else v})".encode() for name, v in parameters.items()}
        source = text.encode()
        # Both forms have the same layout, because each placeholder is as wide as its value.
        written, filled = bytearray(b" " * _MARGIN), bytearray(b" " * _MARGIN)
        offset = 0
        for sign, name in pairwise(_tokens(source)):
            if sign.text == "$" and name.text in literals:
                placeholder, value = source[sign.start : name.end], literals[name.text]
                written += source[offset : sign.start] + placeholder.rjust(len(value))
                filled += source[offset : sign.start] + value.rjust(len(placeholder))
                offset = name.end
        self._written = bytes(written) + source[offset:]
        self._filled = bytes(filled) + source[offset:]
        self.tokens = _tokens(self._written)

    def statements(self) -> Iterator[Statement]:
        groups = groupby(self.tokens, key=lambda token: token.text == ";")
        return (Statement(list(tokens)) for is_separator, tokens in groups if not is_separator)

    def sql(self, tokens: list[Token], prefix: str = "", *, with_values: bool = False) -> str:
        """Returns the text from the first token to the last, at its offset in the script."""
        source = self._filled if with_values else self._written
        return prefix.ljust(tokens[0].start) + source[tokens[0].start : tokens[-1].end].decode()

    def excerpt(self, offset: int, length: int) -> str:
        return self._written[offset : offset + length].decode(errors="replace")

    def line(self, offset: int) -> int:
        return self._written.count(b"\n", 0, offset) + 1


def column_name(text: str) -> str | None:
    """Returns the last name in a reference such as `claims.amount`, or `None` for any other expression."""
    found = _REFERENCE.fullmatch(text)
    return _unquoted(found[1]) if found else None


def using_columns(tokens: list[Token]) -> Iterator[Token]:
    """Yields the names in the lists that follow USING."""
    is_inside = False
    for before, token in pairwise(tokens):
        if is_inside and token.text not in (",", ")"):
            yield token
        is_inside = (is_inside and token.text != ")") or (before.word, token.text) == ("using", "(")


def from_spark(text: str) -> str:
    """Rewrites Spark's quotes and placeholders as DuckDB's. The content of strings is lost, but every line stays."""

    def rewrite(found: re.Match[str]) -> str:
        token = found[0]
        if token.startswith("`"):
            return '"' + token[1:-1].replace('"', '""') + '"'
        if token.startswith(("--", "/*", "::")):
            return token
        if token.endswith(("'", '"')):
            return "'" + re.sub(r"""['"\\]""", "_", token.lstrip("rR")[1:-1]) + "'"
        return token.replace(":", " $")

    return _SPARK_TOKEN.sub(rewrite, text)


def _unquoted(name: str) -> str:
    return name[1:-1].replace('""', '"') if name.startswith('"') else name


def _tokens(source: bytes) -> list[Token]:
    tokens = []
    for (start, kind), (end, _) in pairwise([*duckdb.tokenize(source.decode()), (len(source), None)]):
        text = source[start:end].rstrip()
        if kind != duckdb.token_type.comment:
            tokens.append(Token(start, start + len(text), text.decode(errors="replace")))
    return tokens
