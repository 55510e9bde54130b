//! Headers of the requests 3001 to 3010, which manage the users of ACL 2.0 and their policies.

use crate::request::header_macro::header;

header! {
    /// AUTH_CREATE_USER (3001), AUTH_UPDATE_USER (3002), AUTH_DELETE_USER (3003) and AUTH_GET_USER
    /// (3004).
    UserHeader {
        /// Name of the user.
        username: String = "username",
    }
}

header! {
    /// AUTH_LIST_USER (3005).
    ListUsersHeader {
        /// Text that the names must contain.
        filter: Option<String> = "filter",
    }
}

header! {
    /// AUTH_CREATE_ACL (3006), AUTH_UPDATE_ACL (3007), AUTH_DELETE_ACL (3008) and AUTH_GET_ACL (3009).
    SubjectHeader {
        /// `User:NAME`.
        subject: String = "subject",
        /// In 3008: the policy that has the entry, `Custom` if absent.
        policy_type: Option<String> = "policyType",
        /// In 3008: the resource of the entry to delete. If absent, all entries are deleted.
        resource: Option<String> = "resource",
    }
}

header! {
    /// AUTH_LIST_ACL (3010).
    ListAclsHeader {
        /// Text that the subjects must contain.
        subject_filter: Option<String> = "subjectFilter",
        /// Text that the resources of the entries must contain.
        resource_filter: Option<String> = "resourceFilter",
    }
}
