"""Fails if the library has lost or changed a signature, a trait implementation or the shape of a frozen type.

Usage: signatures.py RELEASED.json CURRENT.json

cargo-semver-checks compares no types, and notices the loss of derived and automatic traits only. Here, a type is
identified by a public path that both versions have. Its name and file in an internal crate do not matter.
"""

import sys
from collections import defaultdict
from collections.abc import Iterator
from typing import Any

from library import Item, Library, details_of, is_offered, kind_of

# The name of a type or trait that a program cannot name.
PRIVATE = "<private>"
# Stable Rust cannot name these traits.
UNSTABLE_TRAITS = {"core::Freeze", "core::UnsafeUnpin", "core::StructuralPartialEq"}
# The parts of an item's description that make its signature.
SIGNATURE_KEYS = ("generics", "sig", "header", "type", "bounds")

# The types that stand for `Self`, or for the parameters of an alias.
Substitutes = dict[str, str]


class Signatures:
    def __init__(self, library: Library, common_paths: set[str]) -> None:
        self.library = library
        self.names: dict[int, str] = {}
        for path, item in sorted(library.public, key=lambda entry: entry[0]):
            if path in common_paths:
                self.names.setdefault(item["id"], path)

    def name(self, item_id: int) -> str:
        summary = self.library.summaries.get(str(item_id))
        if summary is None or summary["crate_id"] == 0:
            return self.names.get(item_id, PRIVATE)
        # Versions of a dependency define the same type in different modules.
        return f"{summary['path'][0]}::{summary['path'][-1]}"

    def text(self, value: Any, substitutes: Substitutes) -> str:
        """Writes a part of rustdoc's JSON without the names of arguments and lifetimes, and without empty values."""
        if isinstance(value, list):
            parts = [self.text(inner, substitutes) for inner in value]
            return ", ".join(part for part in parts if part)
        if not isinstance(value, dict):
            return str(value) if value else ""

        match value:
            case {"resolved_path": path}:
                return self.text(path, substitutes)
            case {"id": _, "args": _}:
                return self.path_text(value, substitutes)
            case {"generic": name}:
                return str(substitutes.get(name, name))
            case {"primitive": name}:
                return str(name)
            case {"angle_bracketed": {"args": arguments, "constraints": constraints}}:
                return self.text(arguments + constraints, substitutes)
            case {"type": inner} if len(value) == 1:
                return self.text(inner, substitutes)
            case {"kind": {"lifetime": _}}:
                return ""
            case {"lifetime": str(name)} if name != "'static":
                return self.text(value | {"lifetime": None}, substitutes)
            case {"inputs": inputs, "is_c_variadic": _}:
                types = [argument_type for _, argument_type in inputs]
                return f"fn({self.text(types, substitutes)}) -> {self.text(value['output'], substitutes)}"
        parts = [f"{key}({text})" for key, inner in value.items() if (text := self.text(inner, substitutes))]
        return " ".join(parts)

    def path_text(self, path: Item, substitutes: Substitutes) -> str:
        target = self.library.index.get(str(path["id"]))
        if target is not None and kind_of(target) == "type_alias":
            return self.alias_text(details_of(target), path, substitutes)
        name = self.name(path["id"])
        arguments = self.text(path["args"], substitutes)
        return f"{name}<{arguments}>" if arguments else name

    def alias_text(self, alias: Item, path: Item, substitutes: Substitutes) -> str:
        """Rustdoc expands only private aliases, so an alias that becomes public would look like a new type."""
        given = path["args"]["angle_bracketed"]["args"] if path["args"] else []
        arguments = [argument["type"] for argument in given if "type" in argument]
        parameters = [parameter for parameter in alias["generics"]["params"] if "type" in parameter["kind"]]
        inner: Substitutes = {}
        for position, parameter in enumerate(parameters):
            argument = arguments[position] if position < len(arguments) else parameter["kind"]["type"]["default"]
            inner[parameter["name"]] = self.text(argument, substitutes)
        return self.text(alias["type"], inner)

    def signature(self, item: Item, substitutes: Substitutes) -> str:
        details = details_of(item)
        if kind_of(item) == "struct_field":
            return self.text(details, substitutes)
        if kind_of(item) == "variant":
            fields = self.library.fields(item)
            return ", ".join(f"{field['name']}: {self.signature(field, substitutes)}" for field in fields)
        if not isinstance(details, dict):
            return kind_of(item)
        parts = {key: details[key] for key in SIGNATURE_KEYS if key in details}
        if "header" in parts:
            # A function may become `const`; cargo-semver-checks notices the opposite.
            parts["header"] = parts["header"] | {"is_const": False, "abi": None}
        return f"{kind_of(item)} {self.text(parts, substitutes)}"

    def frozen_shape(self, item: Item) -> list[Item] | None:
        """Returns the fields or variants of a type that a program can build or match in full."""
        if "non_exhaustive" in item["attrs"]:
            return None
        if kind_of(item) == "enum":
            return self.library.items(details_of(item)["variants"])
        if kind_of(item) != "struct":
            return None
        fields = self.library.fields(item)
        return fields if all(is_offered(field) for field in fields) else None

    def of_items(self) -> Iterator[tuple[str, str]]:
        for path, item in self.library.public:
            if kind_of(item) in ("module", "use"):
                continue
            yield path, self.signature(item, {})
            if (shape := self.frozen_shape(item)) is not None:
                yield f"the frozen shape of {path}", " ".join(sorted(part["name"] for part in shape))
            substitutes = {"Self": self.name(item["id"])}
            for member in self.library.members(item):
                if kind_of(member) == "variant" and "non_exhaustive" in member["attrs"]:
                    continue
                yield f"{path}::{member['name']}", self.signature(member, substitutes)

    def of_trait_impls(self) -> Iterator[tuple[str, str]]:
        for item in self.library.index.values():
            if kind_of(item) != "impl" or item["crate_id"] != 0:
                continue
            block = details_of(item)
            if block["trait"] is None or block["blanket_impl"] or block["is_negative"]:
                continue
            trait = self.text(block["trait"], {})
            head = f"impl {trait} for {self.text(block['for'], {})}"
            if PRIVATE in head or trait in UNSTABLE_TRAITS:
                continue
            types = [member for member in self.library.items(block["items"]) if kind_of(member) == "assoc_type"]
            yield head, ", ".join(sorted(self.signature(member, {}) for member in types))

    def all(self) -> dict[str, set[str]]:
        """A field and a method can have the same name, so a key can have several signatures."""
        found: dict[str, set[str]] = defaultdict(set)
        for key, signature in [*self.of_items(), *self.of_trait_impls()]:
            found[key].add(signature)
        return found


def breaks(released: Library, current: Library) -> Iterator[str]:
    common_paths = {path for path, _ in released.public} & {path for path, _ in current.public}
    now = Signatures(current, common_paths).all()
    for key, signatures in sorted(Signatures(released, common_paths).all().items()):
        if key not in now:
            yield f"removed: {key}"
        elif not signatures <= now[key]:
            yield f"changed: {key}\n  released: {sorted(signatures)}\n  now:      {sorted(now[key])}"


def main() -> None:
    released = Library(sys.argv[1])
    current = Library(sys.argv[2])
    if found := list(breaks(released, current)):
        sys.exit("\n".join(found))


if __name__ == "__main__":
    main()
