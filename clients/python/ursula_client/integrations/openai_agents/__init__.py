"""What `ursula_client.openai_agents` exports."""
