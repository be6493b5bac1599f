"""Lines of an analysis, word by word."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace

WORD = re.compile(r'"((?:[^"]|"")*)"(?=[\s(),]|$)|([()]|[^\s()]+)')
"""A text in quotation marks, which are doubled within it, a parenthesis, or other signs without blanks."""
PLACE = re.compile(r"\$([A-Za-z0-9_]+)")


class RefusedError(ValueError):
    """A text that is not an analysis of these tables."""

    def __init__(self, line: int, text: str, way_out: str) -> None:
        super().__init__(f"line {line}: {text} {way_out}")
        self.line = line
        """The line in the text, from 1."""
        self.text = text
        """A sentence that says what is wrong."""
        self.way_out = way_out
        """A sentence that says what to write instead."""

    def as_response(self) -> dict[str, object]:
        """Returns the refusal as the commands `try` and `accuracy` print it."""
        return {"refused": {"line": self.line, "text": self.text, "wayOut": self.way_out}}


@dataclass(frozen=True)
class Word:
    """A word of a line. One in quotation marks is never a word of the language."""

    text: str
    is_quoted: bool = False
    is_place: bool = False
    """Whether this is the whole value of a place, which can have several words."""
    is_supplied: bool = field(default=False, compare=False)
    """Whether this word comes from the value of a place."""

    def is_keyword(self, *texts: str) -> bool:
        """Returns whether the analysis itself has one of these words here, outside quotation marks."""
        return self.text in texts and not (self.is_quoted or self.is_place or self.is_supplied)


class Line:
    """A line, read from its first word to its last.

    The value of a place `$name` stands there as words of this line. It cannot end the line, or begin a place.
    """

    def __init__(self, number: int, words: list[Word]) -> None:
        self.number = number
        self._words = deque(words)
        self._read: list[str] = []

    @classmethod
    def of(cls, number: int, text: str, parameters: Mapping[str, object]) -> Line:
        """Divides a line into words, with the values of its places."""
        line = cls(number, [])
        for match in WORD.finditer(text):
            quoted, plain = match.groups()
            if plain is None:
                line._words.append(Word(quoted.replace('""', '"'), is_quoted=True))
            elif not plain.startswith("$"):
                line._words.append(Word(plain))
            elif plain.endswith(","):
                line._words.extend([line._value(plain[:-1], parameters), Word(",")])
            else:
                line._words.append(line._value(plain, parameters))
        return line

    def _value(self, place: str, parameters: Mapping[str, object]) -> Word:
        named = PLACE.fullmatch(place)
        if named is None or named[1] not in parameters:
            way_out = "Add it to the analysis's parameters, or put it in quotation marks if it is literal text."
            raise self.refused(f"The parameter {place} is not defined.", way_out)
        return Word(str(parameters[named[1]]), is_place=True)

    def refused(self, text: str, way_out: str) -> RefusedError:
        """Returns the error that names this line."""
        return RefusedError(self.number, text, way_out)

    def next(self) -> Word | None:
        """Reads a word."""
        self._open_place()
        if not self._words:
            return None
        word = self._words.popleft()
        self._read.append(f'"{word.text}"' if word.is_quoted else word.text)
        return word

    def expect(self, what: str, way_out: str) -> str:
        """Reads a word that has to be there, and is no text in quotation marks."""
        word = self.next()
        if word is None:
            raise self.refused(f"Expected {what} at the end of the line.", way_out)
        if word.is_quoted:
            raise self.refused(f"Expected {what}, but found quoted text.", way_out)
        return word.text

    def takes(self, *texts: str) -> str | None:
        """Reads the next word if it is one of these."""
        self._open_place()
        if not self._words or self._words[0].is_quoted or self._words[0].text not in texts:
            return None
        return self.expect("a word", "")

    def keyword(self, *texts: str) -> str | None:
        """Reads a word that gives the line its structure, which a parameter cannot supply."""
        return self.takes(*texts) if self.peek().is_keyword(*texts) else None

    def peek(self, index: int = 0) -> Word:
        """Returns a word or a whole parameter without reading it. Beyond the end, the word is empty."""
        return self._words[index] if index < len(self._words) else Word("")

    def remaining(self) -> Iterator[Word]:
        """Yields the unread words, including those of parameters."""
        for word in self._words:
            yield from (Word(text, is_supplied=True) for text in word.text.split()) if word.is_place else [word]

    def choice(self, choices: tuple[str, ...]) -> str | None:
        """Reads a text up to the next `or`. The value of a place is taken as a whole if it is one of the choices."""
        if self.has_parameter_among(choices):
            whole = self._words.popleft().text
            self._read.append(whole)
            return whole
        word = self.next()
        if word is None or word.is_quoted:
            return word.text if word else None
        texts = [word.text]
        while self._words and not self._next_is("or"):
            following = self.next()
            texts.append(following.text if following else "")
        return " ".join(texts)

    def end(self, way_out: str) -> None:
        """Refuses further words."""
        if (word := self.next()) is not None:
            raise self.refused(f"Unexpected word {shown(word.text)}.", way_out)

    def only_word(self) -> str | None:
        """Returns the next word if it is the last one, without reading it."""
        self._open_place()
        return self._words[0].text if len(self._words) == 1 else None

    def ahead(self, count: int) -> list[str]:
        """Returns the next words without reading them. Quoted words, and those beyond the end, are empty."""
        texts: list[str] = []
        for word in self._words:
            if len(texts) >= count:
                break
            texts.extend(word.text.split() if word.is_place else ["" if word.is_quoted else word.text])
        return (texts + [""] * count)[:count]

    def has_parameter_among(self, choices: tuple[str, ...]) -> bool:
        """Returns whether a parameter comes next whose whole value is one of the choices."""
        return bool(self._words) and self._words[0].is_place and self._words[0].text in choices

    def drop_commas(self) -> None:
        """Removes the comma from the end of each remaining word, except in conditions, where it can be in a choice."""
        words = []
        conditions = 0
        while self._words and (conditions or self._open_place()):
            word = self._words.popleft()
            conditions += word.is_keyword("if", "with") - word.is_keyword("then")
            if word.is_quoted or conditions:
                words.append(word)
            elif word.text != ",":
                words.append(replace(word, text=word.text.removesuffix(",")))
        self._words.extend(words)

    def takes_ending(self, *texts: str) -> str | None:
        """If the line ends with these words and one more, removes them all and returns that last word."""
        ending = list(self._words)[-len(texts) - 1 :]
        if ending[:-1] != [Word(text) for text in texts]:
            return None
        for _ in ending:
            self._words.pop()
        self._drop_last_comma()
        return ending[-1].text

    def takes_quoted_ending(self, keyword: str) -> str | None:
        """If the line ends with a keyword and a quoted text, removes both and returns the text."""
        if len(self._words) < 2 or not self._words[-2].is_keyword(keyword) or not self._words[-1].is_quoted:
            return None
        return self.takes_ending(keyword)

    def _drop_last_comma(self) -> None:
        if self._words and not (self._words[-1].is_quoted or self._words[-1].is_place):
            last = self._words.pop()
            if last.text != ",":
                self._words.append(replace(last, text=last.text.removesuffix(",")))

    @property
    def position(self) -> int:
        """The number of words that were read."""
        return len(self._read)

    def said(self, start: int = 0) -> str:
        """Returns the words that were read, from the `position` at which they started."""
        words = self._read[start:]
        pairs = zip(["(", *words], words, strict=False)
        return "".join(word if before == "(" or word == ")" else f" {word}" for before, word in pairs)

    def heading(self) -> str:
        """Returns the words that were read after the first one."""
        return " ".join(self._read[1:])

    def _next_is(self, text: str) -> bool:
        return self._open_place() and self._words[0] == Word(text)

    def _open_place(self) -> bool:
        """Replaces a parameter at the front with the words of its value. Returns whether any words are left."""
        while self._words and self._words[0].is_place:
            value = self._words.popleft()
            self._words.extendleft(Word(text, is_supplied=True) for text in reversed(value.text.split()))
        return bool(self._words)


def shown(text: str) -> str:
    """Returns a word for an error, at most its beginning."""
    return f"`{text}`" if len(text) <= 60 else f"`{text[:60]}…`"


def listed(names: list[str]) -> str:
    """Returns names for an error, at most ten."""
    return ", ".join(names[:10]) + (", …" if len(names) > 10 else "")


def printable(text: str) -> str:
    """Escapes the characters that could control a terminal."""
    return "".join(sign if sign.isprintable() else sign.encode("unicode_escape").decode() for sign in text)
