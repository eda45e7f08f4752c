// Submits the claims that the arguments name, with the manual's Spring service.
package claims;

import java.math.BigDecimal;
import java.util.Map;
import java.util.UUID;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import tools.jackson.databind.json.JsonMapper;

@SpringBootApplication
public class Main {
    public static void main(String[] ids) {
        try (var context = SpringApplication.run(Main.class)) {
            var service = context.getBean(ClaimService.class);
            for (var id : ids) {
                try {
                    service.submit(id, new BigDecimal("1250.50"), "USD");
                } catch (RuntimeException error) {
                    System.out.println("failed " + id + ": " + error);
                }
            }
        }
    }
}

// snippet: spring
