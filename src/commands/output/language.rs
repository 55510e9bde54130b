//! The languages of the web console, and the Chinese headings of the commands' own HTML tables.

/// Language of a page.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    /// The value of the attribute `lang`.
    pub fn code(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh",
        }
    }

    /// Returns `english` in this language; unchanged if there is no translation.
    pub fn say(self, english: &'static str) -> &'static str {
        let translated = CHINESE.iter().find(|(known, _)| *known == english);
        match (self, translated) {
            (Self::Chinese, Some((_, chinese))) => chinese,
            _ => english,
        }
    }
}

/// Translations. The terms are those of Apache's Chinese documentation.
#[rustfmt::skip]
const CHINESE: &[(&str, &str)] = &[
    // Pages
    ("Overview", "概览"), ("Brokers", "Broker"), ("Topics", "主题"), ("Topic", "主题"),
    ("Messages", "消息"), ("Message", "消息"), ("Consumer groups", "消费者组"),
    ("Consumer group", "消费者组"), ("Dead letters", "死信"), ("Waiting", "待投递"),
    ("Clients", "客户端"), ("Access", "访问控制"), ("Account", "账号"), ("Found", "搜索结果"),
    ("Explain", "错误解释"), ("Sign in", "登录"), ("Sign out", "退出"),
    // Parts of pages
    ("Messages per second", "每秒消息数"), ("Lag over time", "堆积趋势"),
    ("Dead letters over time", "死信趋势"), ("Problems", "问题"), ("Largest lag", "堆积最多的消费者组"),
    ("Busiest topics", "最繁忙的主题"), ("Load", "负载"), ("Health", "健康状态"), ("State", "状态"),
    ("Changed settings", "已修改的配置"), ("All settings", "全部配置"), ("Rates", "速率"),
    ("Rates and groups", "速率与消费者组"), ("Newest messages", "最新消息"),
    ("Messages with a key", "按 Key 查询"), ("Messages from a time", "按时间查询"),
    ("Messages from an offset", "按位点查询"), ("Queues", "队列"), ("Route", "路由"),
    ("Trace", "轨迹"), ("Progress", "消费进度"), ("Members", "成员"),
    ("What the members do", "成员运行状态"), ("Stack traces", "线程堆栈"), ("Settings", "配置"),
    ("Groups with dead letters", "有死信的消费者组"),
    ("Delayed messages and open transactions", "延时消息与未决事务"),
    ("Producers and consumers", "生产者与消费者"), ("Accounts", "账号"), ("Versions", "版本"),
    ("Permissions", "权限"), ("Permission for a topic", "对某主题的权限"),
    ("Permission for a group", "对某消费者组的权限"), ("Addresses without an account", "白名单地址"),
    ("Changes made in this console", "控制台操作记录"), ("Code or error message", "错误码或错误信息"),
    // Changes
    ("Changes", "操作"), ("Change a setting", "修改配置"), ("Stop sends to it", "禁止写入"),
    ("Allow sends to it", "允许写入"), ("Create a topic", "创建主题"), ("Send a message", "发送消息"),
    ("Change the queues", "修改队列数"), ("Delete the topic", "删除主题"), ("Send it again", "重新发送"),
    ("Edit and send again", "编辑后重新发送"), ("Create a group", "创建消费者组"),
    ("Move to a time", "按时间重置位点"), ("Skip the lag", "跳过堆积"),
    ("Copy the offsets to another group", "克隆位点到另一消费者组"),
    ("Resend all dead letters", "重新发送全部死信"), ("Resend one dead letter", "重新发送一条死信"),
    ("Delete the group", "删除消费者组"), ("Change a permission for a topic", "修改对主题的权限"),
    // Buttons, labels and remarks
    ("Pages", "页面"), ("Name servers", "NameServer 地址"), ("Show", "查看"), ("Continue", "继续"),
    ("Back", "返回"), ("Previous", "上一页"), ("Next", "下一页"),
    ("Find in this table", "在表中查找"), ("Nothing found", "没有找到"), ("Nothing", "无"),
    ("Topic, group, key, message id or client", "主题、消费者组、Key、消息 ID 或客户端"),
    ("Waiting for the cluster.", "正在等待集群响应。"), ("Show this part", "查看此部分"),
    ("This cannot be undone. Type", "此操作无法撤销。请输入"), ("Parts of this page", "本页内容"),
    ("Pages of this table", "表格分页"), ("Hint:", "提示："), ("Explain this", "解释此错误"),
    ("Name", "名称"), ("Password or secret key", "密码或 SecretKey"),
    ("The first figures appear after a minute.", "约一分钟后显示数据。"), ("now", "当前"),
    ("highest", "最高"),
    // Fields
    ("topic", "主题"), ("group", "消费者组"), ("queue", "队列"), ("queues", "队列数"), ("key", "Key"),
    ("keys", "Key"), ("tag", "标签"), ("body", "消息体"), ("from", "起始时间"), ("until", "结束时间"), ("time", "时间"),
    ("count", "数量"), ("broker", "Broker"), ("offset", "位点"), ("setting", "配置项"),
    ("retries", "重试次数"), ("to", "目标"), ("client", "客户端"), ("text", "文本"),
    ("permission", "权限"), ("id", "ID"), ("sql", "SQL92"),
    // Columns
    ("ACCOUNT", "账号"), ("ACTION", "操作"), ("ADDRESS", "地址"), ("ADDRESSES", "地址"),
    ("ADMIN", "管理员"), ("AFTER", "修改后"), ("BEFORE", "修改前"), ("BEHIND", "延迟"),
    ("BODY", "消息体"), ("BODY SIZE", "消息体大小"), ("CACHED", "已缓存"), ("CAUSE", "原因"),
    ("CHECK", "检查项"), ("CLIENT", "客户端"), ("CLUSTER", "集群"), ("CLUSTERS", "集群"),
    ("CHANGE", "变更"), ("CODE", "代码"), ("COMMAND", "命令"), ("COMMITTED", "已提交"), ("CONSUMED/s", "消费/秒"),
    ("DISK", "磁盘"), ("DISK%", "磁盘使用率"), ("DURATION", "耗时"), ("ENABLED", "已启用"), ("BROADCASTING", "允许广播"), ("READ FROM", "读取自"), ("FAILED/h", "失败/小时"), ("FAILED/s", "失败/秒"),
    ("FILE", "文件"), ("FIGURE", "指标"), ("FIX", "修复方法"), ("FOUND", "发现"), ("FROM", "起始"),
    ("GROUP", "消费者组"), ("GROUPS", "消费者组"), ("HEALTH", "健康"), ("IN DAY", "日写入"),
    ("IN TODAY", "今日写入"), ("IN YESTERDAY", "昨日写入"), ("IN/s", "写入/秒"), ("KEY", "Key"),
    ("KEYS", "Key"), ("KIND", "类型"), ("LAG", "堆积"), ("LAG(bytes)", "落后(字节)"),
    ("LANGUAGE", "语言"), ("LAST CONSUMED", "最近消费"), ("LAST HEARTBEAT", "最近心跳"),
    ("LAST MESSAGE", "最近消息"), ("LAST PULL", "最近拉取"), ("LOCKED", "已锁定"), ("MAX", "最大位点"),
    ("MEANING", "含义"), ("MEMBER", "成员"), ("MEMBERS", "成员数"), ("MESSAGES", "消息数"),
    ("MIN", "最小位点"), ("MODEL", "消费模式"), ("NAME", "名称"), ("NEXT", "下一条"),
    ("OFFSET", "位点"), ("OLDEST(h)", "最早(小时)"), ("ORDER", "顺序"), ("OUT DAY", "日消费"),
    ("OUT TODAY", "今日消费"), ("OUT YESTERDAY", "昨日消费"), ("OUT/s", "消费/秒"),
    ("PCWAIT(ms)", "页缓存等待(ms)"), ("PERM", "权限"), ("PERMISSION", "权限"), ("PROBLEM", "问题"),
    ("PULL QUEUE", "拉取队列"), ("PULL WAIT(ms)", "拉取等待(ms)"), ("QUEUE", "队列"),
    ("QUEUES", "队列数"), ("READ QUEUES", "读队列数"), ("REMARK", "备注"), ("RESOURCE", "资源"),
    ("RESULT", "结果"), ("RETRIES", "重试次数"), ("RETRY QUEUES", "重试队列数"), ("ROLE", "角色"),
    ("SEND QUEUE", "发送队列"), ("SEND WAIT(ms)", "发送等待(ms)"), ("SERVER", "服务器"),
    ("SEVERITY", "严重程度"), ("SIZE", "大小"), ("SOURCE", "来源"), ("STATE", "状态"),
    ("STATUS", "状态"), ("STEP", "步骤"), ("STORED", "存储时间"), ("SUBSCRIPTIONS", "订阅"),
    ("TAG", "标签"), ("TERM", "任期"), ("TIME", "时间"), ("TITLE", "标题"), ("TOPIC", "主题"),
    ("TOPICS", "主题"), ("TYPE", "类型"), ("USER", "用户"), ("VALUE", "值"), ("VERSION", "版本"),
    ("WHERE", "位置"), ("WHITE LIST", "白名单"), ("WRITE QUEUES", "写队列数"),
];

#[cfg(test)]
mod tests {
    use super::{CHINESE, Language};

    #[test]
    fn each_text_has_one_translation() {
        let mut texts: Vec<_> = CHINESE.iter().map(|(english, _)| *english).collect();
        texts.sort_unstable();
        let count = texts.len();
        texts.dedup();
        assert_eq!(texts.len(), count);
        assert_eq!(Language::Chinese.say("Topics"), "主题");
        assert_eq!(Language::English.say("Topics"), "Topics");
    }
}
