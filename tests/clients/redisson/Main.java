// Uses Redisson with its defaults, before and after a leader's death.
//
// Usage: Main HOST:PORT. It prints a line when the leader may die, and then reads one.
import java.util.List;
import java.util.function.BooleanSupplier;
import java.util.stream.IntStream;
import org.redisson.Redisson;
import org.redisson.api.RBloomFilter;
import org.redisson.api.RGeo;
import org.redisson.api.RHyperLogLog;
import org.redisson.api.RLocalCachedMap;
import org.redisson.api.RedissonClient;
import org.redisson.api.geo.GeoSearchArgs;
import org.redisson.api.geo.GeoUnit;
import org.redisson.api.options.LocalCachedMapOptions;
import org.redisson.config.Config;

public class Main {
  static final int ITEMS = 1000;

  static void await(String what, BooleanSupplier condition) throws InterruptedException {
    for (long end = System.currentTimeMillis() + 30_000; !condition.getAsBoolean(); Thread.sleep(10)) {
      if (System.currentTimeMillis() > end) {
        System.err.println("it never happens that " + what);
        System.exit(1);
      }
    }
  }

  static RedissonClient connect(String address) {
    Config config = new Config();
    config.useSingleServer().setAddress("redis://" + address);
    return Redisson.create(config);
  }

  static void use(String address) throws Exception {
    RedissonClient client = connect(address), other = connect(address);
    RBloomFilter<Integer> filter = client.getBloomFilter("filter");
    filter.tryInit(55_000_000L, 0.03);
    RHyperLogLog<Integer> sketch = client.getHyperLogLog("sketch");
    RGeo<String> places = client.getGeo("places");
    RLocalCachedMap<String, Integer> written = client.getLocalCachedMap(LocalCachedMapOptions.name("map"));
    RLocalCachedMap<String, Integer> cached = other.getLocalCachedMap(LocalCachedMapOptions.name("map"));
    for (int round = 1; round <= 2; round++) {
      int rounds = round;
      List<Integer> items = IntStream.range(0, ITEMS * round).boxed().toList();
      filter.add(items.subList(items.size() - ITEMS, items.size()));
      await("the filter has its items", () -> filter.contains(items) == items.size() && !filter.contains(-1));
      await("the filter counts them", () -> Math.abs(filter.count() - items.size()) < 10);
      sketch.addAll(items);
      await("the sketch counts them", () -> Math.abs(sketch.count() - items.size()) < 60);
      places.add(13.36 + round / 100.0, 38.11, "place " + round);
      GeoSearchArgs near = GeoSearchArgs.from(13.36, 38.11).radius(10, GeoUnit.KILOMETERS);
      await("the places are found", () -> places.search(near).size() == rounds);
      written.put("round", round);
      await("the local cache follows", () -> cached.get("round") == rounds);
      if (round == 1) {
        System.out.println("ready");
        System.in.read();
      }
    }
  }

  public static void main(String[] args) {
    try {
      use(args[0]);
    } catch (Exception error) {
      error.printStackTrace();
      System.exit(1);
    }
    System.exit(0);
  }
}
