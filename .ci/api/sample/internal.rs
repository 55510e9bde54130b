//! An internal crate for `.ci/library sample`. With `--cfg broken`, it breaks the promise of `facade.rs`
//! in each of the ways that `expected.txt` lists. With `--cfg renamed`, it breaks nothing.

#[cfg(not(renamed))]
pub use self::old_file::Queue;
#[cfg(renamed)]
pub use self::new_file::MessageQueue as Queue;

#[cfg(not(renamed))]
mod old_file {
    pub struct Queue(());
}

#[cfg(renamed)]
mod new_file {
    pub struct MessageQueue(());
}

impl Queue {
    #[cfg(not(broken))]
    pub fn removed(&self) {}

    #[cfg(not(broken))]
    pub fn changed(&self, _offset: u64) -> Option<Queue> {
        None
    }

    #[cfg(broken)]
    pub fn changed(&self, _offset: i64) -> Option<Queue> {
        None
    }

    #[cfg(not(renamed))]
    #[doc(hidden)]
    pub fn for_other_crates(&self) {}
}

#[cfg(not(broken))]
impl From<u8> for Queue {
    fn from(_id: u8) -> Self {
        unreachable!("the sample is never run")
    }
}

pub struct FrozenStruct {
    pub first: u8,
    #[cfg(broken)]
    #[doc(hidden)]
    pub added: u8,
}

pub enum FrozenEnum {
    First,
    #[cfg(broken)]
    Added,
}
