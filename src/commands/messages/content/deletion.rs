//! `delpaths` of jq. All paths refer to the value before the deletion, and the other keys keep their order.

use std::ops::Range;

use jaq_json::{Error, Map, Num, Rc, Val, ValR};

/// Most steps of a path. Each is a recursive call.
const MAX_STEPS: usize = 1000;

type Path<'p> = &'p [Val];

/// Returns `value` without the parts at `paths`.
pub(super) fn without_paths(value: Val, paths: &Val) -> ValR {
    let invalid = || Error::str("the paths to delete must be an array of short arrays");
    let Val::Arr(paths) = paths else { return Err(invalid()) };
    let mut all = Vec::new();
    for path in paths.iter() {
        match path {
            Val::Arr(steps) if steps.len() <= MAX_STEPS => all.push(steps.as_slice()),
            _ => return Err(invalid()),
        }
    }
    Ok(without(value, &all)?.unwrap_or_default())
}

/// `None` if the whole value is deleted.
fn without(value: Val, paths: &[Path<'_>]) -> Result<Option<Val>, Error> {
    if paths.iter().any(|path| path.is_empty()) {
        return Ok(None);
    }
    Ok(Some(match value {
        value if paths.is_empty() => value,
        Val::Null => Val::Null,
        Val::Arr(items) => {
            let mut within = vec![Vec::new(); items.len()];
            for path in paths {
                distribute(path, 0..items.len(), &mut within)?;
            }
            let mut kept = Vec::new();
            for (item, paths) in Rc::unwrap_or_clone(items).into_iter().zip(within) {
                kept.extend(without(item, &paths)?);
            }
            Val::Arr(kept.into())
        }
        Val::Obj(fields) => {
            let mut within = vec![Vec::new(); fields.len()];
            for path in paths {
                if let Some(at) = fields.get_index_of(&path[0]) {
                    within[at].push(&path[1..]);
                }
            }
            let mut kept = Map::default();
            for ((key, field), paths) in Rc::unwrap_or_clone(fields).into_iter().zip(within) {
                kept.extend(without(field, &paths)?.map(|field| (key, field)));
            }
            Val::obj(kept)
        }
        other => return Err(Error::str(format!("nothing can be deleted from {other}"))),
    }))
}

/// Adds the rest of `path` to the elements that it selects in this `slice` of an array.
fn distribute<'p>(
    path: Path<'p>,
    slice: Range<usize>,
    within: &mut [Vec<Path<'p>>],
) -> Result<(), Error> {
    let len = slice.len() as isize;
    let position = |number: &Val| match number {
        Val::Num(Num::Int(at)) => Ok(if *at < 0 { at + len } else { *at }),
        other => Err(Error::str(format!("{other} is no position in an array"))),
    };

    match path {
        [] => within[slice].iter_mut().for_each(|paths| paths.push(path)),
        [Val::Obj(bounds), rest @ ..] => {
            let bound = |name: &str, default: isize| match bounds.get(&Val::from(name.to_owned())) {
                None | Some(Val::Null) => Ok(slice.start + default as usize),
                Some(number) => position(number).map(|at| slice.start + at.clamp(0, len) as usize),
            };
            let start = bound("start", 0)?;
            distribute(rest, start..bound("end", len)?.max(start), within)?;
        }
        [number, rest @ ..] => {
            let at = position(number)?;
            if (0..len).contains(&at) {
                within[slice.start + at as usize].push(rest);
            }
        }
    }
    Ok(())
}
