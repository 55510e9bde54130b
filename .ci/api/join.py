"""Joins rustdoc's JSON of several crates into one description, as if they were one crate.

Usage: join.py FACADE.json [INTERNAL.json]... >LIBRARY.json

Rustdoc leaves out the items that a crate re-exports from another one. Without this step, the other scripts in
this folder and cargo-semver-checks would see only the names of the items of `rmq`.
"""

import json
import sys
from collections.abc import Hashable
from pathlib import Path
from typing import Any

from library import Item, kind_of

# Below these keys, every number is the id of an item.
ID_KEYS = {"id", "parent", "items", "fields", "variants", "tuple", "impls", "implementations"}


class Crate:
    def __init__(self, file: str) -> None:
        self.description: Item = json.loads(Path(file).read_text())
        self.root: int = self.description["root"]
        self.name: str = self.description["index"][str(self.root)]["name"]

    def name_of_crate(self, crate_id: int) -> str:
        if crate_id == 0:
            return self.name
        return str(self.description["external_crates"][str(crate_id)]["name"])

    def identity(self, item_id: int) -> Hashable:
        """Ids are local to a file. An item that other crates can name has the same path in all files."""
        summary = self.description["paths"].get(str(item_id))
        if summary is None:
            return self.name, item_id
        return summary["kind"], *summary["path"]


class Joined:
    def __init__(self, crates: list[Crate]) -> None:
        self.ids: dict[Hashable, int] = {}
        self.crate_ids = {crate.name: 0 for crate in crates}
        self.external_crates: dict[str, Item] = {}
        self.index: dict[str, Item] = {}
        self.paths: dict[str, Item] = {}
        for crate in crates:
            self.add(crate)
        self.root = self.new_id(crates[0], crates[0].root)
        for crate in crates[1:]:
            self.index[str(self.new_id(crate, crate.root))]["inner"]["module"]["is_crate"] = False
        self.attach_impls()

    def new_id(self, crate: Crate, item_id: int) -> int:
        return self.ids.setdefault(crate.identity(item_id), len(self.ids))

    def renumbered(self, crate: Crate, value: Any, key: str = "") -> Any:
        if isinstance(value, dict):
            return {name: self.renumbered(crate, inner, name) for name, inner in value.items()}
        if isinstance(value, list):
            return [self.renumbered(crate, inner, key) for inner in value]
        if isinstance(value, int) and key in ID_KEYS:
            return self.new_id(crate, value)
        if key == "crate_id":
            return self.crate_ids[crate.name_of_crate(value)]
        return value

    def add(self, crate: Crate) -> None:
        for external in crate.description["external_crates"].values():
            if external["name"] not in self.crate_ids:
                crate_id = len(self.external_crates) + 1
                self.crate_ids[external["name"]] = crate_id
                self.external_crates[str(crate_id)] = external

        for item_id, summary in crate.description["paths"].items():
            self.paths[str(self.new_id(crate, int(item_id)))] = self.renumbered(crate, summary)

        for item in crate.description["index"].values():
            copy = self.renumbered(crate, {**item, "links": {}})
            is_defined_here = item["crate_id"] == 0
            if is_defined_here or str(copy["id"]) not in self.index:
                self.index[str(copy["id"])] = copy

    def attach_impls(self) -> None:
        """A type lists only the implementations in its own crate. Adds those in the crates that use it."""
        for item in self.index.values():
            if kind_of(item) != "impl":
                continue
            block = item["inner"]["impl"]
            self.attach(item["id"], block["for"].get("resolved_path"), "impls")
            self.attach(item["id"], block["trait"], "implementations")

    def attach(self, impl_id: int, path: Item | None, list_name: str) -> None:
        if path is None or str(path["id"]) not in self.index:
            return
        owner = self.index[str(path["id"])]
        impls = owner["inner"][kind_of(owner)].get(list_name)
        if impls is not None and impl_id not in impls:
            impls.append(impl_id)


def main() -> None:
    crates = [Crate(file) for file in sys.argv[1:]]
    joined = Joined(crates)
    parts = {
        "root": joined.root,
        "index": joined.index,
        "paths": joined.paths,
        "external_crates": joined.external_crates,
    }
    sys.stdout.write(json.dumps(crates[0].description | parts))


if __name__ == "__main__":
    main()
