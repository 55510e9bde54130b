"""Lists the public paths of the library. Run it with `.ci/library paths`.

Usage: public_paths.py LIBRARY.json

Each line has one item. The fields, variants, methods and constants of a type follow its name.
"""

import sys

from library import Library


def main() -> None:
    library = Library(sys.argv[1])
    lines = set()
    for path, item in library.public:
        names = sorted({member["name"] for member in library.members(item)})
        lines.add(" ".join([path, *names]))
    print("\n".join(sorted(lines)))


if __name__ == "__main__":
    main()
