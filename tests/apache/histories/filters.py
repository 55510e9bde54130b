"""Generates filter expressions, and the properties that they look at."""
NAMES = ["a", "b", "sku", "TAGS"]
# "Aa" and "BB" have the same hash.
TAGS = ["A", "B", "Aa", "BB", "标签"]
TEXTS = ["1", "7", "-3", "2.5", "1e2", "2147483648", "true", "book-red", "red", "it's", "书", " 7"]
NUMBERS = ["0", "1", "7", "-3", "2.5", "1e2", "2147483647", "2147483648", "9223372036854775807", "7L"]


def user_properties(random):
    return {name: random.choice(TEXTS) for name in NAMES[:3] if random.random() < 0.7}


def tags(random):
    return random.choice(["*", "*", random.choice(TAGS), random.choice(["||", " || "]).join(random.sample(TAGS, 2))])


def condition(random, has_text_operators, depth=2):
    pick = lambda *choices: random.choice(choices)
    if depth and random.random() < 0.55:
        left, right = (condition(random, has_text_operators, depth - 1) for _ in range(2))
        return pick(f"{left} AND {right}", f"{left} or {right}", f"({left}) and ({right})", f"NOT ({left})")
    name, negation = pick(*NAMES, "missing"), pick("", "NOT ")
    text = lambda: "'" + pick(*TEXTS, *TAGS, "", "book", "k-r").replace("'", "''") + "'"
    low, high = sorted(random.sample(range(9), 2))
    forms = [f"{name} {pick('=', '<>')} {pick(text(), text(), 'TRUE', pick(*NUMBERS))}", f"{name} {pick('<', '<=', '>', '>=')} {pick(*NUMBERS, *NAMES)}",
             f"{name} {negation}BETWEEN {low} AND {high}", f"{name} {negation}IN ({text()}, {text()})", f"{name} IS {negation}NULL"]
    if has_text_operators:
        forms += [f"{name} {negation}{pick('CONTAINS', 'startswith', 'EndsWith')} {text()}"] * 2
    return pick(*forms)


def damaged(random, expression):
    words = expression.split(" ")
    words[random.randrange(len(words))] = random.choice(["", "(", ")", "'", "NOT", "NULL", "==", "LIKE", "1", "a"])
    return " ".join(words)
