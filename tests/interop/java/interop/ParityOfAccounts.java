package interop;

import org.apache.rocketmq.tools.admin.DefaultMQAdminExt;

/** The commands of mqadmin 4.9.7 about accounts, with the account of conf/tools.yml, on a broker with accounts. */
final class ParityOfAccounts extends Comparison {
    private ParityOfAccounts(Env env) {
        super(env);
    }

    static void run(Env env) throws Exception {
        new ParityOfAccounts(env).accounts();
    }

    private void accounts() throws Exception {
        each("updateAclConfig -b " + env.address + " -a %s -s secret-one -t topicA=PUB,topicB=SUB -g groupA=SUB -i PUB -u SUB -m false -w 10.1.1.1");
        same("getAclConfig -b " + env.address);
        each("updateAclConfig -c " + env.cluster + " -a %s -s secret-two -m true");
        same("getAclConfig -c " + env.cluster);
        shape("clusterAclConfigVersion -b " + env.address);
        shape("clusterAclConfigVersion -c " + env.cluster);
        each("deleteAclConfig -b " + env.address + " -a %s");
        each("updateAclConfig -b " + env.address + " -a %s -s secret-three");
        each("deleteAccessConfig -c " + env.cluster + " -a %s");
        same("updateGlobalWhiteAddr -b " + env.address + " -g 10.10.1.1,10.10.2.*");
        same("updateGlobalWhiteAddr -c " + env.cluster + " -g 10.10.3.1");
        DefaultMQAdminExt admin = AccessControl.admin(env, AccessControl.ADMIN);
        String file = admin.examineBrokerClusterAclVersionInfo(env.address).getAllAclConfigDataVersion().keySet().iterator().next();
        admin.shutdown();
        same("updateGlobalWhiteAddr -b " + env.address + " -g 10.10.4.1 -p " + file);
        same("getAclConfig -b " + env.address);
        failure("deleteAclConfig -b " + env.address + " -a nobody-knows");
        failure("updateAclConfig -b " + env.address + " -a interop-bad -s interop-bad-secret -t acl-none=WRITE");
        failure("updateGlobalWhiteAddr -b " + env.address + " -g 10.10.5.1 -p /no/such/file");
    }
}
