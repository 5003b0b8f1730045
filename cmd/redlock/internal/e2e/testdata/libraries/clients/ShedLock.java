import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.net.URI;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;
import net.javacrumbs.shedlock.core.LockConfiguration;
import net.javacrumbs.shedlock.core.SimpleLock;
import net.javacrumbs.shedlock.provider.redis.jedis4.JedisLockProvider;
import redis.clients.jedis.JedisPool;

/** Locks with ShedLock and Jedis. See README.md. */
public class ShedLock {
    public static void main(String[] args) throws Exception {
        boolean safeUpdate = true;
        Duration lockAtMostFor = Duration.ofSeconds(20);
        var provider = new JedisLockProvider(new JedisPool(URI.create(args[0])), "default", safeUpdate);
        var input = new BufferedReader(new InputStreamReader(System.in));
        SimpleLock lock = null;
        for (String step; (step = input.readLine()) != null; ) {
            try {
                Optional<SimpleLock> result = switch (step) {
                    case "acquire" -> provider.lock(new LockConfiguration(Instant.now(), "job", lockAtMostFor, Duration.ZERO));
                    case "extend" -> lock.extend(lockAtMostFor, Duration.ZERO);
                    default -> {
                        lock.unlock();
                        yield Optional.of(lock);
                    }
                };
                lock = result.orElse(lock);
                System.out.println(result.isPresent());
            } catch (RuntimeException e) {
                System.out.println(e);
            }
        }
    }
}
