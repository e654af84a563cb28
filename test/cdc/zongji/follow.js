// Follows a binlog with one of the ZongJi packages, which its argument names. See README.md.

const { default: ZongJi } = await import(process.argv[2]);

const [file, position] = process.env.CDC_POSITION.split(":");
const only = process.env.CDC_ONLY?.split(" ");
const zongji = new ZongJi({
  host: "127.0.0.1",
  port: Number(process.env.CDC_PORT),
  user: process.env.CDC_USER,
  password: process.env.CDC_PASSWORD,
  ssl: { rejectUnauthorized: false },
});

zongji.on("error", (error) => {
  console.error(error);
  process.exit(1);
});

zongji.on("binlog", (event) => {
  const name = event.getEventName();
  if (name === "rotate") {
    zongji.tableMap = {}; // as in docs/cdc.md#libraries
    return;
  }
  if (name === "tablemap") {
    return;
  }
  const record = { event: name, at: `${zongji.options.filename}:${event.nextPosition}`, time: event.timestamp };
  if (name === "query") {
    record.query = event.query;
  } else {
    const table = event.tableMap[event.tableId];
    record.table = `${table.parentSchema}.${table.tableName}`;
    record.rows = event.rows;
  }
  console.log(JSON.stringify(record));
});

zongji.start({
  serverId: Number(process.env.CDC_SERVER_ID),
  filename: file,
  position: Number(position),
  includeEvents: ["rotate", "tablemap", "writerows", "updaterows", "deleterows", "query"],
  includeSchema: only && Object.fromEntries(only.map((database) => [database, true])),
});

process.stdin.on("end", () => process.exit(0)).resume();
