import com.alibaba.otter.canal.instance.manager.CanalInstanceWithManager;
import com.alibaba.otter.canal.instance.manager.model.Canal;
import com.alibaba.otter.canal.instance.manager.model.CanalParameter;
import com.alibaba.otter.canal.protocol.CanalEntry;
import com.alibaba.otter.canal.protocol.ClientIdentity;
import com.alibaba.otter.canal.protocol.Message;
import com.alibaba.otter.canal.server.embedded.CanalServerWithEmbedded;
import com.google.protobuf.InvalidProtocolBufferException;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Runs canal's server in this process, and prints what its client gets. See README.md. */
public final class Follow {
    private Follow() {
    }

    static CanalParameter parameters() {
        Map<String, String> settings = System.getenv();
        CanalParameter parameters = new CanalParameter();
        parameters.setMetaMode(CanalParameter.MetaMode.MEMORY);
        parameters.setIndexMode(CanalParameter.IndexMode.MEMORY);
        if (settings.containsKey("CDC_FOLDER")) { // as canal's file-instance.xml, which is its default
            parameters.setDataDir(settings.get("CDC_FOLDER"));
            parameters.setMetaMode(CanalParameter.MetaMode.LOCAL_FILE);
            parameters.setIndexMode(CanalParameter.IndexMode.MEMORY_META_FAILBACK);
        }
        parameters.setHaMode(CanalParameter.HAMode.HEARTBEAT);
        parameters.setStorageMode(CanalParameter.StorageMode.MEMORY);
        parameters.setSourcingType(CanalParameter.SourcingType.MYSQL);
        parameters.setMasterAddress(new InetSocketAddress(
                settings.getOrDefault("CDC_HOST", "127.0.0.1"), Integer.parseInt(settings.get("CDC_PORT"))));
        parameters.setMasterUsername(settings.get("CDC_USER"));
        parameters.setMasterPassword(settings.get("CDC_PASSWORD"));
        parameters.setSlaveId(Long.valueOf(settings.get("CDC_SERVER_ID")));
        parameters.setDefaultDatabaseName("shop");
        parameters.setConnectionCharset("UTF-8");
        parameters.setDetectingEnable(false);
        parameters.setMemoryStorageRawEntry(false);
        String[] position = settings.get("CDC_POSITION").split(":");
        parameters.setMasterLogfileName(position[0]);
        parameters.setMasterLogfileOffest(Long.valueOf(position[1]));
        return parameters;
    }

    public static void main(String[] args) throws Exception {
        new Thread(Follow::run).start();
        while (System.in.read() >= 0) {
            // Only the end of the input counts.
        }
        Runtime.getRuntime().halt(0);
    }

    static void run() {
        Canal canal = new Canal();
        canal.setId(1L);
        canal.setName("example");
        canal.setCanalParameter(parameters());
        CanalServerWithEmbedded server = CanalServerWithEmbedded.instance();
        server.setCanalInstanceGenerator(name -> new CanalInstanceWithManager(canal, "shop\\..*"));
        server.start();
        server.start("example");
        ClientIdentity client = new ClientIdentity("example", (short) 1, "shop\\..*");
        server.subscribe(client);
        while (true) {
            Message message = server.getWithoutAck(client, 100, 100L, TimeUnit.MILLISECONDS);
            if (message.getId() < 0) {
                continue;
            }
            for (CanalEntry.Entry entry : message.getEntries()) {
                print(entry);
            }
            server.ack(client, message.getId());
        }
    }

    static void print(CanalEntry.Entry entry) {
        String text = entry.getEntryType() + " " + entry.getHeader() + " ";
        try {
            if (entry.getEntryType() == CanalEntry.EntryType.ROWDATA) {
                text += CanalEntry.RowChange.parseFrom(entry.getStoreValue());
            }
        } catch (InvalidProtocolBufferException e) {
            throw new IllegalStateException(e);
        }
        System.out.println(text.replace("\n", " "));
    }
}
