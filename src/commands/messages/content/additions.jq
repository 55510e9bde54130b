# Functions of jq that jaq lacks, or defines differently.

def IN(candidates): . as $value | any(candidates; . == $value);
def IN(wanted; candidates): any(wanted; IN(candidates));
def INDEX(rows; key): [rows | {(key | tostring): .}] | add // {};
def INDEX(key): INDEX(.[]; key);
def leaf_paths: paths(scalars);

def _row(quote; $separator):
  if isarray and all(.[]; isarray or isobject | not) then
    map(if isstring then quote elif . == null then "" else tojson end) | join($separator)
  else error("\(tojson) is no array of plain values") end;
def _replace($old; $new): split($old) | join($new);
def @csv: _row("\"" + _replace("\""; "\"\"") + "\""; ",");
def @tsv: _row(_replace("\\"; "\\\\") | _replace("\t"; "\\t") | _replace("\n"; "\\n") | _replace("\r"; "\\r"); "\t");

def _join($separator): join($separator);
def join($separator):
  map(if . == null then "" elif . >= [] then error("\(tojson) cannot be joined") else tostring end)
  | _join($separator);
def @text: tostring;

# Gives a value the place for `$key`, as a path needs it.
def _with_place($key):
  if $key | isnumber | not then (if . == null then {} end)
  elif isobject then error("an object has no position \($key)")
  elif $key >= length then . + [range(length; $key + 1) | null] end;
def setpath($path; $value):
  reduce range($path | length) as $depth (.; getpath($path[:$depth]) |= _with_place($path[$depth]))
  | getpath($path) = $value;
def pick(f): . as $whole | reduce path(f) as $path (null; setpath($path; $whole | getpath($path)));
def del(f): _delete(f);

def from_entries:
  reduce .[] as $entry ({}; . + ($entry
    | {(.key // .Key // .name // .Name): (if has("value") then .value else .Value end)}));
def flatten: [.[] | recurse(arrays[]) | select(isarray | not)];
def nth($n; values): first(skip($n; values));
def scan(pattern; flags): matches(pattern; "g" + flags)[] | map(.string) | if length > 1 then .[1:] else .[0] end;
def scan(pattern): scan(pattern; "");

# A text is exactly one value: "1 200" and "" are no numbers.
def _values: [limit(2; fromjson)];
def fromjson: . as $text | _values | if length == 1 then .[0] else error("\($text | tojson) is not one JSON value") end;
def tonumber: numbers // (fromjson? | numbers) // error("\(tojson) is no number");
# jq drops the fraction of a second.
def todate: floor | todateiso8601;
