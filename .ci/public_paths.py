"""Lists the public paths of the library from the JSON of rustdoc. Run it with `.ci/library paths`.

Each line has one item. The fields, variants, methods and constants of a type follow its name.
"""

import json
import sys
from collections.abc import Iterator
from typing import Any

Item = dict[str, Any]


def kind_of(item: Item) -> str:
    return str(next(iter(item["inner"])))


class Library:
    def __init__(self, description: Item) -> None:
        self.index: dict[str, Item] = description["index"]
        self.root = self.index[str(description["root"])]

    def items(self, ids: list[int | None]) -> list[Item]:
        """Leaves out the items of other crates."""
        return [self.index[str(number)] for number in ids if str(number) in self.index]

    def public_items(self, ids: list[int | None]) -> list[Item]:
        return [item for item in self.items(ids) if item["visibility"] == "public"]

    def exports(self, module: Item) -> Iterator[tuple[str, Item]]:
        for item in self.public_items(module["inner"]["module"]["items"]):
            if kind_of(item) != "use":
                yield item["name"], item
                continue
            export = item["inner"]["use"]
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

    def members(self, item: Item) -> list[Item]:
        kind = kind_of(item)
        details = item["inner"][kind]
        if kind == "trait":
            return self.items(details["items"])
        if kind not in ("struct", "enum"):
            return []
        members = self.items(details.get("variants", []))
        shape = details.get("kind")
        if isinstance(shape, dict):
            members += self.public_items(shape["plain"]["fields"] if "plain" in shape else shape["tuple"])
        for block in self.items(details["impls"]):
            members += self.public_items(block["inner"]["impl"]["items"])
        return members


def main() -> None:
    library = Library(json.load(sys.stdin))
    lines = set()
    for path, item in library.walk("rmq", library.root):
        names = sorted({member["name"] for member in library.members(item)})
        lines.add(" ".join([path, *names]))
    print("\n".join(sorted(lines)))


if __name__ == "__main__":
    main()
