//! The released paths below `rmq::commands::messages`.

pub mod answering {
    pub use rmq_messages::answering::Answering;
}

pub mod consume {
    pub use rmq_messages::consume::Consume;
}

pub mod dlq {
    pub mod export {
        pub use rmq_messages::dlq::export::DlqExport;
    }

    pub mod list {
        pub use rmq_messages::dlq::list::DlqList;
    }

    pub mod resend {
        pub use rmq_messages::dlq::resend::DlqResend;
    }
}

pub mod input {
    pub use rmq_messages::input::Input;
}

pub mod message {
    pub mod by_key {
        pub use rmq_messages::message::by_key::MessageByKey;
    }

    pub mod by_offset {
        pub use rmq_messages::message::by_offset::MessageByOffset;
    }

    pub mod consume_directly {
        pub use rmq_messages::message::consume_directly::MessageConsumeDirectly;
    }

    pub mod get {
        pub use rmq_messages::message::get::MessageGet;
    }

    pub mod list {
        pub use rmq_messages::message::list::MessageList;
    }

    pub mod resend {
        pub use rmq_messages::message::resend::MessageResend;
    }

    pub mod scan {
        pub use rmq_messages::message::scan::{Found, Scan};
    }

    pub mod trace {
        pub use rmq_messages::message::trace::MessageTrace;
    }

    pub mod waiting {
        pub use rmq_messages::message::waiting::MessageWaiting;
    }
}

pub mod message_format {
    pub use rmq_messages::message_format::{FORMAT_HELP, Fields, MessageFormat, ReadError, Record};
}

pub mod message_view {
    pub use rmq_messages::message_view::{MessageView, with_fields};
}

pub mod payload {
    pub use rmq_messages::payload::{Payload, numbered};
}

pub mod produce {
    pub use rmq_messages::produce::{End, Produce};
}

pub mod reading {
    pub use rmq_messages::reading::{Batch, Reader, Reading};
}

pub mod send_view {
    pub use rmq_messages::send_view::SendView;
}

pub mod sending {
    pub use rmq_messages::sending::Sending;
}

pub mod template {
    pub use rmq_messages::template::{Delivery, Template};
}
