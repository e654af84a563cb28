import com.zaxxer.hikari.HikariDataSource;
import java.sql.Connection;
import java.sql.PreparedStatement;
import java.sql.SQLException;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Workers with HikariCP: Payments PASSWORD [WORKER URL]... Workers with the same URL share a
 * pool. test/kit/apptest/payers.go describes what they do and print.
 */
public class Payments {
  static volatile boolean stopping;

  public static void main(String[] args) throws Exception {
    var pools = new java.util.HashMap<String, HikariDataSource>();
    var workers = new java.util.ArrayList<Thread>();
    for (int i = 1; i < args.length; i += 2) {
      int worker = Integer.parseInt(args[i]);
      HikariDataSource pool = pools.computeIfAbsent(args[i + 1], url -> new HikariDataSource());
      pool.setJdbcUrl(args[i + 1]);
      pool.setUsername("shop");
      pool.setPassword(args[0]);
      pool.setMaximumPoolSize(2); // each further connection would only cost a login after each action
      workers.add(new Thread(() -> work(pool, worker)));
    }
    workers.forEach(Thread::start);
    System.in.readAllBytes();
    stopping = true;
    for (Thread worker : workers) {
      worker.join();
    }
    System.exit(0);
  }

  static void work(HikariDataSource pool, int worker) {
    for (int n = 1; !stopping; n++) {
      while (!pay(pool, worker, n)) {
        pause(100);
      }
      pause(ThreadLocalRandom.current().nextInt(100));
    }
  }

  static boolean pay(HikariDataSource pool, int worker, int n) {
    try (Connection c = pool.getConnection()) {
      c.setAutoCommit(false);
      insert(c, worker, n, 1);
      pause(200);
      insert(c, worker, n, 2);
      c.commit();
    } catch (SQLException | RuntimeException e) {
      System.out.println(worker + " " + n + " " + e.toString().replace('\n', ' '));
      return false;
    }
    System.out.println(worker + " " + n + " ok");
    return true;
  }

  static void insert(Connection c, int worker, int n, int part) throws SQLException {
    try (PreparedStatement s = c.prepareStatement("INSERT INTO payments (worker, n, part) VALUES (?, ?, ?)")) {
      s.setInt(1, worker);
      s.setInt(2, n);
      s.setInt(3, part);
      s.executeUpdate();
    }
  }

  static void pause(int milliseconds) {
    try {
      Thread.sleep(milliseconds);
    } catch (InterruptedException e) {
      throw new IllegalStateException(e);
    }
  }
}
