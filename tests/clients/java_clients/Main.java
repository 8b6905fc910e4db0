// Executes commands with Jedis or Lettuce, set up as in docs/guides/java.md but without TLS.
//
// Usage: java Main.java jedis|lettuce HOST:PORT ...
//
// The addresses are those of sentinels, and CLIENT_MASTER is the name of the master. Input and
// output are those of go_redis/main.go, but each line has one command, which must be INCR.
import com.google.gson.Gson;
import com.google.gson.JsonParser;
import io.lettuce.core.RedisURI;
import io.lettuce.core.codec.StringCodec;
import io.lettuce.core.masterreplica.MasterReplica;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;
import java.util.function.Function;
import java.util.stream.Collectors;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.RedisSentinelClient;

class Main {
  static final String MASTER = System.getenv("CLIENT_MASTER");

  public static void main(String[] args) {
    var sentinels = List.of(args).subList(1, args.length);
    var increment = args[0].equals("jedis") ? jedis(sentinels) : lettuce(sentinels);
    var input = new Scanner(System.in);
    while (input.hasNextLine()) {
      var request = JsonParser.parseString(input.nextLine()).getAsJsonArray();
      var command = request.get(1).getAsJsonArray().get(0).getAsJsonArray();
      var reply = new Object[2];
      try {
        reply[0] = increment.apply(command.get(1).getAsString());
      } catch (RuntimeException error) {
        reply[1] = error.toString();
      }
      System.out.println(new Gson().toJson(new Object[] {request.get(0), new Object[] {reply}}));
    }
  }

  static Function<String, Long> jedis(List<String> sentinels) {
    var nodes = sentinels.stream().map(HostAndPort::from).collect(Collectors.toSet());
    var config = DefaultJedisClientConfig.builder().timeoutMillis(5000).build();
    return RedisSentinelClient.builder().masterName(MASTER).sentinels(nodes)
        .sentinelClientConfig(config).clientConfig(config).build()::incr;
  }

  static Function<String, Long> lettuce(List<String> sentinels) {
    var uri = RedisURI.builder().withSentinelMasterId(MASTER).withTimeout(Duration.ofSeconds(5));
    for (var node : sentinels) {
      uri.withSentinel(RedisURI.create("redis://" + node));
    }
    var client = io.lettuce.core.RedisClient.create();
    return MasterReplica.connect(client, StringCodec.UTF8, uri.build()).sync()::incr;
  }
}
