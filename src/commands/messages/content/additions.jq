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
def join($separator): map(if . == null then "" end) | _join($separator);

# A text is exactly one value: "1 200" and "" are no numbers.
def _values: [limit(2; fromjson)];
def fromjson: . as $text | _values | if length == 1 then .[0] else error("\($text | tojson) is not one JSON value") end;
def tonumber: numbers // (fromjson? | numbers) // error("\(tojson) is no number");
