"""Reads the public items of a library from the description that join.py writes."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Item = dict[str, Any]


def kind_of(item: Item) -> str:
    return str(next(iter(item["inner"])))


def details_of(item: Item) -> Any:
    return item["inner"][kind_of(item)]


def is_hidden(item: Item) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def is_offered(member: Item) -> bool:
    """A hidden member is public only for the internal crates."""
    return member["visibility"] == "public" and not is_hidden(member)


class Library:
    def __init__(self, file: str) -> None:
        description = json.loads(Path(file).read_text())
        self.index: dict[str, Item] = description["index"]
        self.summaries: dict[str, Item] = description["paths"]
        root = self.index[str(description["root"])]
        # A module can have the name of a function or macro, so this is no dictionary.
        self.public: list[tuple[str, Item]] = list(self.walk(root["name"], root))

    def items(self, ids: list[int | None]) -> list[Item]:
        """Leaves out the items of dependencies."""
        return [self.index[str(number)] for number in ids if str(number) in self.index]

    def exports(self, module: Item) -> Iterator[tuple[str, Item]]:
        for item in self.items(details_of(module)["items"]):
            if item["visibility"] != "public":
                continue
            if kind_of(item) != "use":
                yield item["name"], item
                continue
            export = details_of(item)
            target = self.index.get(str(export["id"]), item)
            if export["is_glob"]:
                yield from self.exports(target)
            else:
                yield export["name"], target

    def walk(self, path: str, module: Item) -> Iterator[tuple[str, Item]]:
        for name, item in self.exports(module):
            yield f"{path}::{name}", item
            if kind_of(item) == "module":
                yield from self.walk(f"{path}::{name}", item)

    def fields(self, item: Item) -> list[Item]:
        """Returns all fields of a struct or variant, also the private ones."""
        shape = details_of(item).get("kind")
        if not isinstance(shape, dict):
            return []
        if "tuple" in shape:
            return self.items(shape["tuple"])
        named = shape.get("plain") or shape["struct"]
        return self.items(named["fields"])

    def inherent_impls(self, item: Item) -> list[Item]:
        blocks = self.items(details_of(item)["impls"])
        return [block for block in blocks if details_of(block)["trait"] is None and not is_hidden(block)]

    def members(self, item: Item) -> list[Item]:
        """Returns the fields, variants, methods and constants that a type or trait offers."""
        kind = kind_of(item)
        if kind == "trait":
            return self.items(details_of(item)["items"])
        if kind not in ("struct", "enum"):
            return []
        members = self.fields(item)
        for block in self.inherent_impls(item):
            members += self.items(details_of(block)["items"])
        variants = self.items(details_of(item).get("variants", []))
        return variants + [member for member in members if is_offered(member)]
