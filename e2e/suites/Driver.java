import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Set;

/**
 * A client of an application that executes HTTP requests on loopback, one at a time.
 *
 * <p>A subclass takes the arguments PORT SERVERS. GET / succeeds if the application is ready. PUT /TABLE creates a
 * table, POST /TABLE adds the number in the body, and GET /TABLE returns a JSON array of numbers for each replica.
 */
public abstract class Driver {
    abstract void checkReady() throws Exception;

    abstract void create(String table) throws Exception;

    abstract void add(String table, int number) throws Exception;

    abstract List<Set<Integer>> replicas(String table) throws Exception;

    /** Answers until the process ends. */
    final void serve(String port) throws IOException {
        InetSocketAddress address = new InetSocketAddress(InetAddress.getLoopbackAddress(), Integer.parseInt(port));
        HttpServer server = HttpServer.create(address, 0);
        server.createContext("/", this::handle);
        server.start();
    }

    private String answer(HttpExchange request) throws Exception {
        String table = request.getRequestURI().getPath().substring(1);
        if (table.isEmpty()) {
            checkReady();
        } else if (request.getRequestMethod().equals("PUT")) {
            create(table);
        } else if (request.getRequestMethod().equals("POST")) {
            add(table, Integer.parseInt(new String(request.getRequestBody().readAllBytes(), StandardCharsets.UTF_8)));
        } else {
            return replicas(table).toString();
        }
        return "";
    }

    private void handle(HttpExchange request) throws IOException {
        int status = 200;
        String text;
        try {
            text = answer(request);
        } catch (Exception e) {
            e.printStackTrace();
            status = 500;
            text = e.toString();
        }
        byte[] content = text.getBytes(StandardCharsets.UTF_8);
        request.sendResponseHeaders(status, content.length == 0 ? -1 : content.length);
        try (OutputStream body = request.getResponseBody()) {
            body.write(content);
        }
    }
}
