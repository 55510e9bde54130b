//! The codes of the requests that tools send to a controller, and of its refusals.

pub const ELECT_MASTER: i32 = 1002;
pub const GET_CONTROLLERS: i32 = 1005;
pub const GET_SYNC_STATES: i32 = 1006;
pub const UPDATE_CONFIG: i32 = 1009;
pub const GET_CONFIG: i32 = 1010;
pub const FORGET_BROKERS: i32 = 1011;

pub const UNKNOWN_NAME: i32 = 2008;
pub const NOT_FORGOTTEN: i32 = 2009;
pub const ELECTION_FAILED: i32 = 2012;
