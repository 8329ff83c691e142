import com.google.gson.*;
import java.net.http.*;
class Service {
  static HttpClient http = HttpClient.newHttpClient();
  static java.util.Map<String, JsonElement> config = new java.util.concurrent.ConcurrentHashMap<>();
  static volatile long freshAsOf;
  static <T> void call(String method, String path, String body, Class<T> type, java.util.function.Consumer<T> each) {
    var request = HttpRequest.newBuilder(java.net.URI.create(System.getenv("PROXY") + "/v1/" + path));
    request.header("X-Consul-Token", System.getenv("TOKEN")).method(method, HttpRequest.BodyPublishers.ofString(body));
    var response = http.sendAsync(request.build(), HttpResponse.BodyHandlers.ofLines()).join();
    if (response.statusCode() != 200) System.err.println(response.body().toList());
    else response.body().forEach(line -> each.accept(new Gson().fromJson(line, type)));
  }
  public static void main(String[] args) throws InterruptedException {
    java.util.concurrent.CompletableFuture.runAsync(() -> call("GET", "proxy/follow/app/", "", JsonObject.class, line -> {
      line.getAsJsonObject("Changes").asMap().forEach((key, entry) -> config.compute(key, (k, old) -> entry.isJsonNull() ? null : entry));
      freshAsOf = line.get("FreshAsOf").getAsLong();
    })).whenComplete((result, failure) -> System.exit(1)); // the proxy is gone, or has rejected the token
    for (;; Thread.sleep(1000)) call("POST", "proxy/lock/locks/leader", "", JsonObject.class, lock -> {
      if (System.currentTimeMillis() >= Math.min(lock.get("Until").getAsLong(), freshAsOf + 10_000)) return;
      long index = config.get("app/report") instanceof JsonObject report ? report.get("ModifyIndex").getAsLong() : 0;
      call("PUT", "kv/app/report?cas=" + index, "" + lock, Boolean.class, ok -> System.out.println("wrote: " + ok));
    });
  }
}
